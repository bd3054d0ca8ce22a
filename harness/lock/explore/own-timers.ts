// A long timer that a lock set, such as a 30 s timeout or a retry after a minute. It may outlast every fault and round.
import { fileURLToPath } from "node:url";
import { resolveDistFile } from "../../core/folders.ts";
import { formatMilliseconds } from "../../core/words.ts";
import { loadStartNs } from "../../history/fault-windows.ts";
import type { VirtualWorld } from "../../simulation/servers/world.ts";
import { sourceLocationOfCaller } from "../../traffic/places/caller.ts";
import type { LockRound } from "../checks/round.ts";
import { extendSchedule } from "./aimed-at-warnings.ts";
import { COMMAND_FAULT_WINDOW_MS, type Fault, faultStartAt, type ServerRange } from "./faults.ts";
import { MAX_GAP_WITHIN_CALL_MS } from "./faults-at-commands.ts";
import { jobAt, MAX_SIMULATED_WAIT_MS, type Schedule } from "./schedule.ts";

export interface LockTimer {
  /** The source file and line that set the timer. */
  place: string;
  worker: number;
  /** When the timer was set, relative to the start of the load. Negative if the module set it while loading. */
  atMs: number;
  forMs: number;
}

/** Shorter timers need no schedule of their own, because the usual faults and rounds outlast them. */
const SHORTEST_MS = 2_000;
/** The most long timers per schedule whose source location is looked up. */
const MAX_TRACED = 200;
/** The most distinct timers for which a search adds schedules. */
const MAX_FOLLOWED = 12;

/**
 * Ignore timers in Node, Holdfast and Redis clients. A client timeout ends in an error, and the search already injects
 * one at every command.
 */
const NOT_THE_LOCK = /^node:|node_modules[/\\](holdfast|@redis|ioredis|iovalkey|redis\d*)[/\\]/;

/** The paths of Holdfast's own code. If a program bundles the search, all of it is in the current file. */
const OF_HOLDFAST = [resolveDistFile(""), fileURLToPath(import.meta.url)];

/** Notes the long timers that the lock sets in one schedule. */
export class TimerMonitor {
  private readonly seen: (Omit<LockTimer, "atMs"> & { atNs: number })[] = [];
  private left = MAX_TRACED;

  watch({ time }: VirtualWorld): void {
    time.onTimer = (forMs, starter) => {
      const worker = forMs < SHORTEST_MS ? undefined : /^worker:(\d+)$/.exec(time.current.name)?.[1];
      if (worker === undefined || this.left-- <= 0) return;
      const place = sourceLocationOfCaller(starter);
      if (place === undefined || OF_HOLDFAST.some((path) => place.startsWith(path)) || NOT_THE_LOCK.test(place)) return;
      this.seen.push({ place, worker: Number(worker), atNs: time.nowNs, forMs: Math.ceil(forMs) });
    };
  }

  timersIn({ index }: LockRound): LockTimer[] {
    return this.seen.map(({ atNs, ...timer }) => ({ atMs: Math.floor((atNs - loadStartNs(index)) / 1e6), ...timer }));
  }
}

/** For each long timer that a lock sets, extends the first schedule in which it appears until the timer fires. */
export class LongTimerTestPlanner {
  private readonly known = new Set<string>();
  private followed = 0;
  private readonly unfollowedMs: number[] = [];
  private readonly servers: ServerRange;

  constructor(nodes: number) {
    this.servers = { from: 1, to: nodes };
  }

  follow(schedule: Schedule, timers: readonly LockTimer[]): Schedule[] {
    // Skip schedules with a custom TTL, in which every timer derived from the TTL would look new.
    if (schedule.ttlMs !== undefined) return [];
    return timers.flatMap((timer) => {
      // Identify a timer by its source line and rough length, because one line may set many lengths: with jitter, with
      // a backoff, or in a helper such as `sleep`.
      const name = `${timer.place} ${Math.round(Math.log2(timer.forMs))}`;
      if (this.known.has(name)) return [];
      this.known.add(name);
      if (timer.forMs <= MAX_SIMULATED_WAIT_MS && this.followed++ < MAX_FOLLOWED)
        return untilItFires(schedule, timer, this.servers);
      this.unfollowedMs.push(timer.forMs);
      return [];
    });
  }

  /** Describes the lock's long timers that no schedule waited for, so that the report can list them as not tested. */
  listUnfollowed(): string[] {
    const lengths = new Set(this.unfollowedMs.toSorted((a, b) => a - b).map((ms) => formatMilliseconds(ms)));
    return lengths.size === 0 ? [] : [`what happens when the lock's long timers fire (${[...lengths].join(", ")})`];
  }
}

/**
 * Extends a schedule so that rivals hold the key when a timer fires. In one variant Redis is unreachable until then, so
 * that a timeout expires.
 */
function untilItFires(schedule: Schedule, { worker, atMs, forMs }: LockTimer, servers: ServerRange): Schedule[] {
  const jobs = schedule.jobs.filter((job, index) => index === 0 || job.atMs <= atMs);
  const past = { ...schedule, jobs, ownTimerMs: Math.max(forMs, schedule.ownTimerMs ?? 0) };
  const { key } = jobs[0]!;
  const firesMs = atMs + forMs;
  // Add two competing jobs just before the timer fires, so that one goes to another worker. Add a third afterwards,
  // when a late command may have freed the key.
  const rivals = [jobAt(firesMs - 100, 700, key), jobAt(firesMs - 80, 700, key), jobAt(firesMs + 400, 100, key)];
  const fromMs = Math.max(0, atMs - MAX_GAP_WITHIN_CALL_MS);
  const cut: Fault = { name: "partition", worker, servers, when: faultStartAt(fromMs), forMs: firesMs + 300 - fromMs };
  // Raise the visibility timeout, because the waiting worker would skip its job if the queue redelivered it.
  const visibilityMs = forMs + COMMAND_FAULT_WINDOW_MS;
  return [extendSchedule(past, rivals), extendSchedule({ ...past, visibilityMs }, rivals, cut)];
}
