// Lets callers compete for one key without any fault, and records who waited for how long.
import { randomStream } from "../../core/random-stream.ts";
import type { WaiterFigures } from "../../results/leak-schema.ts";
import { NEVER } from "../../simulation/redis/keyspace.ts";
import type { Caller, DirectCalls } from "../virtual/direct-calls.ts";
import { LONGEST_REFUSAL_MS, warmUp } from "./observe-wait.ts";

const TTL_MS = 15_000;
/** In the crowd, each process has up to two callers. Each asks again as soon as it has released the key. */
const CROWD = { lanes: 2, grantsEach: 10, holdMs: [2, 10] } as const;
/** In the rush, each process has up to this many callers, who all ask once. Waking them all is costly. */
const RUSH = { lanes: 10, holdMs: 5 } as const;
/** A refused caller asks again after this pause, as a worker of `--rate max` does, and keeps its place. */
const RETRY = { afterMs: 10, times: 200 };
/** In the race, the release comes this long after the waiter's call. The steps are shorter than a packet's delay. */
const RACE_OFFSETS_MS = Array.from({ length: 60 }, (_, step) => 0.025 * step);
/** Calls that are closer together than this have no order, because packets may overtake each other. */
const SIMULTANEOUS_MS = 1;
/** A sleep lasted "until the TTL ends" from this share of the lease on. */
const SHARE_OF_LEASE = 0.8;
/** A waiter that gives up must have had this much time to notice the free key. */
const NOTICE_MS = 1_000;
const AWAITS_NOTIFICATION = /^([PS]?SUBSCRIBE|B[LRZ]\w*(POP|MOVE)\w*|XREAD\w*)$/i;

type LostWakeUp = NonNullable<WaiterFigures["lostWakeUp"]>;

export class Contention {
  lostWakeUp: LostWakeUp | undefined;
  /** False for a lock that only pauses before it refuses. */
  hasGrantedAfterWait = false;
  private readonly calls: DirectCalls;
  private readonly name: string;
  private readonly waits: { askedMs: number; grantedMs: number }[] = [];
  /** The keys that exist while the lock is held, and the lease that they get. */
  private lockKeys: { db: number; key: string }[] = [];
  private leaseMs = TTL_MS;
  /** Since when nobody has held the lock, and its keys have been gone. */
  private freeSinceMs: number | undefined;
  private holders = 0;
  private commands = 0;
  private notificationCommand: string | undefined;

  constructor(calls: DirectCalls) {
    this.calls = calls;
    this.name = calls.newName();
  }

  async measure(): Promise<Omit<WaiterFigures, "arm" | "commandsPerSecond">> {
    for (const caller of this.calls.callers)
      caller.onCommand = ([command = ""]) => {
        this.commands += 1;
        if (AWAITS_NOTIFICATION.test(command)) this.notificationCommand = command.toUpperCase();
      };
    await warmUp(this.calls);
    await this.findLockKeys();
    await this.runCrowd();
    const waits = [...this.waits];
    if (this.notificationCommand !== undefined) await this.runRaces();
    const overtaking = waits.filter((one) =>
      waits.some(({ askedMs, grantedMs }) => askedMs < one.askedMs - SIMULTANEOUS_MS && grantedMs > one.grantedMs),
    );
    const longestWaitMs = Math.max(0, ...this.waits.map(({ askedMs, grantedMs }) => grantedMs - askedMs));
    return {
      commandsPerGrant: this.lostWakeUp ? undefined : await this.runRush(),
      overtakingShare: waits.length > 0 ? overtaking.length / waits.length : undefined,
      longestWaitMs,
      lostWakeUp: this.lostWakeUp,
    };
  }

  private async findLockKeys(): Promise<void> {
    const [caller, { model, process }] = [this.calls.callers[0]!, this.calls.servers[0]!];
    const grant = await caller.acquire(this.name, TTL_MS);
    const [whileHeld, heldAtMs] = [[...model.entries()], process.wallMs()];
    if (grant) await caller.release(grant);
    const removed = whileHeld.filter(({ db, key }) => !model.read(db, key));
    this.lockKeys = removed;
    const leasesMs = removed.flatMap(({ entry }) => (entry.expiresAtMs === NEVER ? [] : entry.expiresAtMs - heldAtMs));
    if (leasesMs.length > 0) this.leaseMs = Math.max(...leasesMs);
  }

  private async runCrowd(): Promise<void> {
    const random = randomStream(0, "hold times");
    const takeTurns = async (caller: Caller): Promise<void> => {
      for (let turn = 0; turn < CROWD.grantsEach; turn += 1)
        await this.takeTurn(caller, "crowd", () => this.calls.waitExactly(random.whole(...CROWD.holdMs)));
    };
    await this.inLanes(CROWD.lanes, takeTurns);
  }

  /** Returns the commands per grant. */
  private async runRush(): Promise<number | undefined> {
    const [commands, grants] = [this.commands, this.waits.length];
    await this.inLanes(RUSH.lanes, (caller) =>
      this.takeTurn(caller, "crowd", () => this.calls.waitExactly(RUSH.holdMs)),
    );
    return this.waits.length > grants ? (this.commands - commands) / (this.waits.length - grants) : undefined;
  }

  private async inLanes(lanes: number, work: (caller: Caller) => Promise<void>): Promise<void> {
    const length = Math.min(lanes, this.calls.subject.concurrency);
    const loops = this.calls.callers.flatMap((caller) => Array.from({ length }, () => caller));
    await Promise.all(loops.map((caller) => caller.run(() => work(caller))));
  }

  /** Releases the key at each moment between a waiter's failed attempt and its request for a notification. */
  private async runRaces(): Promise<void> {
    const [waiter, holder] = this.calls.callers;
    for (const offsetMs of RACE_OFFSETS_MS) {
      if (this.lostWakeUp) return;
      let waiting: Promise<void> | undefined;
      await this.takeTurn(holder!, "race", () => {
        waiting = this.takeTurn(waiter!, "race", async () => {});
        return this.calls.waitExactly(offsetMs);
      });
      await waiting;
    }
  }

  private async takeTurn(caller: Caller, situation: LostWakeUp["situation"], job: () => Promise<void>): Promise<void> {
    const askedMs = this.calls.nowMs;
    for (let attempt = 0; attempt < RETRY.times; attempt += 1) {
      const calledMs = this.calls.nowMs;
      const grant = await caller.acquire(this.name, TTL_MS);
      this.noteSleep(calledMs, grant === undefined, situation);
      if (grant) {
        this.calls.beginStep();
        this.hasGrantedAfterWait ||= this.calls.nowMs - calledMs > LONGEST_REFUSAL_MS;
        this.waits.push({ askedMs, grantedMs: this.calls.nowMs });
        [this.holders, this.freeSinceMs] = [this.holders + 1, undefined];
        await job();
        this.holders -= 1;
        await caller.release(grant);
        if (this.isFree()) this.freeSinceMs = this.calls.nowMs;
        return;
      }
      await this.calls.waitExactly(RETRY.afterMs);
    }
  }

  private isFree(): boolean {
    const { model } = this.calls.servers[0]!;
    return this.holders === 0 && this.lockKeys.length > 0 && this.lockKeys.every(({ db, key }) => !model.read(db, key));
  }

  private noteSleep(calledMs: number, hasGivenUp: boolean, situation: LostWakeUp["situation"]): void {
    const { freeSinceMs, notificationCommand: command } = this;
    if (freeSinceMs === undefined || command === undefined) return;
    const sleptMs = this.calls.nowMs - Math.max(calledMs, freeSinceMs);
    if (sleptMs >= (hasGivenUp ? NOTICE_MS : SHARE_OF_LEASE * this.leaseMs))
      this.lostWakeUp ??= { command, sleptMs, hasGivenUp, situation };
  }
}
