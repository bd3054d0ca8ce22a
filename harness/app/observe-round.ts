import { randomBytes } from "node:crypto";
import type { Redis } from "ioredis";
import type { HistoryEvent } from "../contracts/history.ts";
import { messageOf, UnavailableError } from "../core/errors.ts";
import type { NodeAddress } from "../core/redis-url.ts";
import type { Journal } from "../history/journal.ts";
import { watchServer } from "../redis/monitor.ts";
import { parseMonitorLine } from "../redis/monitor-line.ts";
import { type EffectWatch, type SeenEffect, watchEffects } from "./effects.ts";
import { createJobTrail, type Entry, jobsLeft, type KnownPlaces, learnPlaces } from "./job-trail.ts";
import type { LiveState, Moments } from "./live-state.ts";
import { createLockReader, type LockStep } from "./lock-traffic.ts";
import { repeatedJobs } from "./locks.ts";
import type { AppPlan } from "./plan.ts";
import type { AppServers } from "./servers.ts";

/** The name of the program in histories. The history of a lock run has the name of the lock there. */
export const ARM = "app";

/** The limit of kept commands of other clients. These commands show which jobs were added twice. */
const MAX_FOREIGN_COMMANDS = 100_000;
/** Commands are recorded for at most this many jobs that were never done. */
const MAX_FOLLOWED = 50;
/** Commands are recorded for this many jobs of the calm round. */
const SAMPLE = 50;

/** What is seen of the copies from outside: their effects, and their commands to Redis. */
export interface Observation {
  effects: EffectWatch;
  /** From now on, effects count. Before that, copies do jobs that an earlier run left in a database. */
  startAdding(): void;
  hadEffects(): boolean;
  /** Waits until all commands that Redis has executed so far are read. */
  caughtUp(): Promise<void>;
  /** The names of the jobs that had no effect yet. */
  undone(): string[];
  /**
   * Records the jobs that are left, and the commands of those that were done twice or never.
   * @param entries what Redis had while the copies worked, and after they had ended
   */
  recordJobs(entries: { during: readonly Entry[]; after: readonly Entry[] }): void;
  close(): Promise<void>;
}

export interface ObservedRound {
  plan: AppPlan;
  /** 1: the round without faults. 2: the round with faults. */
  round: number;
  /** The expected names of the effects, if they are known. */
  known: readonly string[];
  /** Where Redis has jobs that are open, and jobs that are done. The first round adds them. */
  places: KnownPlaces;
  servers: AppServers;
  startedAtMonotonicNs: string;
}

interface Observed {
  journal: Journal;
  live: LiveState;
  moments: Moments;
  incarnationOf(worker: number): number;
}

export async function observeRound(
  { plan, round, servers, known, places, startedAtMonotonicNs }: ObservedRound,
  { journal, live, moments, incarnationOf }: Observed,
): Promise<Observation> {
  const startNs = BigInt(startedAtMonotonicNs);
  const anyWorker = Array.from({ length: plan.workers }, (_, index) => index + 1);
  const trail = createJobTrail();
  const seen: HistoryEvent[] = [];
  const foreign: { client: string; words: readonly string[]; atNs: number }[] = [];
  let isAdding = false;
  let earlier = 0;

  function noteEffect({ identity, text, key, harmless }: SeenEffect, worker: number): void {
    if (plan.work.from !== "program" && !isAdding) {
      earlier += 1;
      return;
    }
    const event: HistoryEvent = {
      atNs: journal.now(),
      round,
      arm: ARM,
      op: "effect",
      phase: "ok",
      job: identity,
      worker,
      incarnation: incarnationOf(worker),
      outcome: harmless ? "fenced" : live.noteEffect(identity, worker) ? "first" : "repeated",
      detail: { text, key },
    };
    seen.push(event);
    journal.record(event);
    // A line of a file may come from any copy.
    for (const one of worker > 0 ? [worker] : anyWorker) moments.come(one, "effect");
  }

  function undone(): string[] {
    const done = new Set(seen.map(({ job }) => job));
    return known.some((job) => done.has(job)) ? known.filter((job) => !done.has(job)) : trail.undone(seen);
  }

  const effects = await watchEffects(plan.effects, plan.workers, noteEffect);
  const stopListening = servers.onReply((worker, { atNs, requests, texts, value }) => {
    const incarnation = incarnationOf(worker);
    if (worker > 0) trail.note({ atNs: Number(atNs - startNs), worker, incarnation, requests, texts, value });
  });
  const traffic = await watchTraffic({
    address: servers.node.direct,
    admin: servers.node.admin,
    workerAt: servers.workerAt,
    onStep(step) {
      const incarnation = incarnationOf(step.worker);
      live.noteStep(step, incarnation);
      recordStep(journal, step, incarnation);
      if (step.step === "granted" && live.isWork(step.key)) moments.come(step.worker, "grant");
    },
    onUnknownClient(client, words) {
      if (foreign.length < MAX_FOREIGN_COMMANDS) foreign.push({ client, words, atNs: journal.now() });
    },
  }).catch(async (error: unknown) => {
    stopListening();
    await effects.close();
    throw error;
  });

  return {
    effects,
    startAdding() {
      isAdding = true;
    },
    hadEffects: () => earlier + live.figures.effects() > 0,
    caughtUp: traffic.caughtUp,
    undone,
    recordJobs({ during, after }) {
      for (const { client, words, atNs } of foreign) {
        if (servers.workerAt(client) === 0)
          trail.note({ atNs, worker: 0, incarnation: 1, requests: [words], texts: [] });
      }
      const done = new Set(seen.flatMap(({ job }) => job ?? []));
      if (round === 1) learnPlaces(places, [...done], { during, after });
      const left = round === 1 ? { undone: undone() } : jobsLeft({ known, done }, places, after);
      const detail = { messages: trail.messages(), ...left };
      journal.record({ op: "round", phase: "info", outcome: "copies-ended", detail });
      // Without faults, a few jobs that were done once show by which commands the program gets its jobs.
      const once = round === 1 ? seen.slice(0, SAMPLE) : [];
      const followed = new Map<string, readonly HistoryEvent[]>([
        ...once.map((effect) => [`${effect.job}`, [effect]] as const),
        ...repeatedJobs(seen).map((all) => [`${all[0]?.job}`, all] as const),
        ...undone()
          .slice(0, MAX_FOLLOWED)
          .map((job) => [job, []] as const),
      ]);
      for (const [job, all] of followed) {
        for (const event of trail.follow({ round, arm: ARM, job }, all)) journal.record(event);
      }
    },
    async close() {
      stopListening();
      traffic.close();
      await effects.close();
    },
  };
}

function recordStep(journal: Journal, step: LockStep, incarnation: number): void {
  const { key, token, worker, holder, leaseMs, checked } = step;
  const words = {
    granted: { op: "acquire", phase: "ok" },
    refused: { op: "acquire", phase: "fail" },
    extended: { op: "extend", phase: "ok" },
    released: { op: "release", phase: "ok" },
  } as const;
  journal.record({
    ...words[step.step],
    outcome: step.step,
    key,
    token,
    worker,
    incarnation: worker > 0 ? incarnation : undefined,
    detail: { leaseMs, holder, checked },
  });
}

interface TrafficOptions {
  /** The address of the server, without the proxy. */
  address: NodeAddress;
  /** A second connection to the server. */
  admin: Redis;
  /** The copy with this connection. 0: another client. */
  workerAt(address: string): number;
  onStep(step: LockStep): void;
  /**
   * A command of an unknown client. It may still be a copy: the proxy can report a connection after its first command.
   */
  onUnknownClient(client: string, words: readonly string[]): void;
}

/** Finds what the copies do with their locks. */
interface Traffic {
  /** Waits until all commands that the server executed before now are read, or until it is clear that the server does not answer. */
  caughtUp(): Promise<void>;
  close(): void;
}

const ANSWER_LIMIT_MS = 1_000;

/**
 * Reads the commands of a server with MONITOR, which also shows the commands of scripts.
 * @throws UnavailableError if the server does not allow it
 */
async function watchTraffic({ address, admin, workerAt, onStep, onUnknownClient }: TrafficOptions): Promise<Traffic> {
  const readLocks = createLockReader();
  const markers = new Map<string, () => void>();
  /** The copy that sent the last script. The commands of the script follow. */
  let sender = 0;
  const monitor = watchServer({
    address,
    onLine(line) {
      const read = parseMonitorLine(line);
      if (!read) return;
      const { serverMs, db, client, words } = read;
      const inScript = client === "lua";
      if (!inScript) {
        sender = workerAt(client);
        if (sender === 0) onUnknownClient(client, words);
      }
      if (words[0]?.toLowerCase() === "echo") markers.get(words[1] ?? "")?.();
      for (const step of readLocks({ serverMs, db, inScript, words, worker: sender })) onStep(step);
    },
    onGap() {},
  });
  await monitor.watching.catch((error: unknown) => {
    monitor.close();
    throw new UnavailableError(
      `The run needs the command MONITOR to see the locks of the program, but this Redis refuses it: ${messageOf(error)}. Leave out --redis, or name a server that allows it.`,
      { code: "NO_MONITOR", cause: error },
    );
  });
  return {
    async caughtUp() {
      const marker = `holdfast-${randomBytes(6).toString("hex")}`;
      await new Promise<void>((resolve) => {
        const timer = setTimeout(resolve, ANSWER_LIMIT_MS);
        markers.set(marker, () => {
          clearTimeout(timer);
          resolve();
        });
        admin.echo(marker).catch(() => {});
      });
      markers.delete(marker);
    },
    close: () => monitor.close(),
  };
}
