// Calls a lock directly in virtual time, without faults, a queue or a history. A call then costs so little that a test
// can make tens of thousands.
import { setMaxListeners } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
import type { CreateLock, Lock, LockContext, ReleaseOptions } from "../../contracts/lock-adapter.ts";
import { messageOf } from "../../core/errors.ts";
import { randomStream } from "../../core/random-stream.ts";
import { formatMilliseconds } from "../../core/words.ts";
import { sourceAddress } from "../../faults/proxy/sources.ts";
import { reportProgress } from "../../simulation/process/progress.ts";
import type { CommandLine } from "../../simulation/redis/model.ts";
import { SimulatedServer } from "../../simulation/servers/servers.ts";
import { runWorld, type VirtualWorld } from "../../simulation/servers/world.ts";
import type { VirtualProcess } from "../../simulation/time/virtual-time.ts";
import { redirectToSimulatedRedis } from "../call/redirect-virtual.ts";
import { lockName } from "../plan/lock-name.ts";
import { callAsPromise } from "../worker/contract-answers.ts";
import { IsolatedVirtualProcess } from "./hosted-process.ts";

/** A lock, and how the user's run calls it. */
export interface CalledLock extends Pick<LockContext, "options" | "mayWait"> {
  /** Loads the lock's module in the current simulated process, which is that of the worker with this number. */
  load(worker: number): Promise<{ createLock: CreateLock }>;
  nodes: number;
  /** How many jobs a worker may run concurrently. */
  concurrency: number;
  hasFixedKey: boolean;
}

export const KEY_PREFIX = "holdfast:simulation:";

/** The lock cannot be called any further. Its message is a clause. */
export class BrokenCallsError extends Error {
  /** `busy`: a call kept the simulation so busy that its end could not be awaited. */
  readonly reason: "crashes" | "hangs" | "busy" | "refuses";

  constructor(reason: BrokenCallsError["reason"], clause: string) {
    super(clause);
    this.reason = reason;
  }
}

export interface Grant {
  name: string;
  token: string;
}

/** A simulated process with one instance of the lock. */
export class Caller {
  readonly process: IsolatedVirtualProcess;
  lock!: Lock;
  /** Gets each command that this process sends to Redis, without those inside scripts. */
  onCommand: ((words: readonly string[]) => void) | undefined;
  private readonly world: VirtualWorld;
  /** As in a worker, all calls get one signal that lives as long as the process. */
  private readonly signal = new AbortController().signal;

  constructor(worker: number, world: VirtualWorld) {
    this.world = world;
    const address = sourceAddress(`client:${worker}`);
    this.process = new IsolatedVirtualProcess(`worker:${worker}`, world.time, undefined, address);
    setMaxListeners(0, this.signal);
  }

  /** Resolves with undefined if the lock refuses or throws. */
  async acquire(name: string, ttlMs: number): Promise<Grant | undefined> {
    const answer = await this.call(() => this.lock.acquire(name, ttlMs, { signal: this.signal }));
    return answer?.outcome === "granted" ? { name, token: answer.token } : undefined;
  }

  async extend({ name, token }: Grant, ttlMs: number): Promise<void> {
    await this.call(async () => this.lock.extend?.(name, token, ttlMs));
  }

  async release({ name, token }: Grant, options?: ReleaseOptions): Promise<void> {
    await this.call(() => this.lock.release(name, token, options));
  }

  /** Runs code in this process. Its calls then follow each other without the delay of a message. */
  run<Answer>(code: () => Promise<Answer>): Promise<Answer> {
    const { time, network } = this.world;
    return time.current === this.process ? code() : network.ask(this.process, code);
  }

  private call<Answer>(send: () => Promise<Answer>): Promise<Answer | undefined> {
    return this.run(() => callAsPromise(send).catch(() => undefined));
  }
}

/** A step of a test is stuck if it takes longer than this. No lease or timeout of a test is that long. */
const STUCK_AFTER_MS = 3_600_000;
/** Pollers would take long to simulate until `STUCK_AFTER_MS`, so a step also ends after this many events. */
const STUCK_AFTER_EVENTS = 400_000;
const WATCH_EVERY_MS = 1_000;

/** The servers and callers of one test. */
export class DirectCalls {
  readonly subject: CalledLock;
  readonly world: VirtualWorld;
  readonly servers: readonly SimulatedServer[];
  readonly callers: readonly Caller[];
  /** Gets each command of the first server, including those inside scripts. */
  onCommand: ((line: CommandLine) => void) | undefined;
  /** How many steps have begun. */
  steps = 0;
  private names = 0;
  private stepStart = { atMs: 0, events: 0 };

  constructor(subject: CalledLock, callerCount: number, world: VirtualWorld) {
    this.subject = subject;
    this.world = world;
    this.callers = Array.from({ length: callerCount }, (_, at) => new Caller(at + 1, world));
    this.servers = Array.from({ length: subject.nodes }, (_, at) => {
      const server = new SimulatedServer(`node:${at + 1}`, world.time, world.network);
      server.onCommand = (line) => {
        if (at === 0) this.onCommand?.(line);
        this.callers.find(({ process }) => line.client.startsWith(`${process.address}:`))?.onCommand?.(line.words);
      };
      return server;
    });
  }

  get nowMs(): number {
    return this.world.time.nowMs;
  }

  /** The simulation's events so far. They measure the work of a test, and are the same on any machine. */
  get events(): number {
    return this.world.time.eventsRun;
  }

  newName(): string {
    return lockName(`k${++this.names}`);
  }

  /** Marks the start of a step, such as one acquire and release, which must end in time. */
  beginStep(): void {
    this.steps += 1;
    this.stepStart = { atMs: this.nowMs, events: this.events };
    reportProgress();
  }

  /**
   * Lets time pass while these processes are suspended, so that each overdue timer fires only once afterwards.
   * Simulating every tick of a poller or of a leaked interval would take too long.
   */
  async skipTime(ms: number, suspended: readonly { process: VirtualProcess }[] = this.all): Promise<void> {
    for (const { process } of suspended) process.stop();
    this.stepStart.atMs += ms;
    await this.waitExactly(ms);
    for (const { process } of suspended) process.resume();
  }

  /** Unlike a timer, this can wait for a fraction of a millisecond, or for months. */
  waitExactly(ms: number): Promise<void> {
    const { time } = this.world;
    return new Promise((resolve) => void time.at(time.nowNs + ms * 1e6, resolve));
  }

  private get all(): { process: VirtualProcess }[] {
    return [...this.callers, ...this.servers];
  }

  /** Creates the lock in each caller, and runs the test. */
  async run<Result>(test: (calls: DirectCalls) => Promise<Result>): Promise<Result> {
    const { time, network } = this.world;
    const { promise: broken, reject } = Promise.withResolvers<never>();
    const orchestrator = time.current;
    const breakOff = (error: BrokenCallsError) => time.at(time.nowNs, () => reject(error), orchestrator);
    const redirected = redirectToSimulatedRedis(network, this.servers[0]!.port);
    for (const { process } of this.callers) {
      redirected.set(process, () => {});
      process.onCrash = (error) => {
        process.end();
        breakOff(new BrokenCallsError("crashes", `a worker crashed: ${messageOf(error)}`));
      };
    }
    void this.findStuckStep().then(breakOff);
    try {
      await Promise.race([broken, Promise.all(this.callers.map((caller, at) => this.createLock(caller, at + 1)))]);
      return await Promise.race([broken, test(this)]);
    } finally {
      for (const { process } of this.callers) process.end();
    }
  }

  private async createLock(caller: Caller, worker: number): Promise<void> {
    const { load, options, mayWait } = this.subject;
    const nodes = this.servers.map(({ port }) => ({ host: "127.0.0.1", port, db: 0 }));
    const clock = { now: () => caller.process.wallMs() };
    const create = async () =>
      (await load(worker)).createLock({ nodes, options, keyPrefix: KEY_PREFIX, clock, mayWait });
    caller.lock = await this.world.network.ask(caller.process, create).catch((error: unknown) => {
      throw new BrokenCallsError("crashes", `the lock could not be created: ${messageOf(error)}`);
    });
  }

  private async findStuckStep(): Promise<BrokenCallsError> {
    for (;;) {
      // While time is skipped, the step's start lies in the future.
      await this.waitExactly(Math.max(0, this.stepStart.atMs - this.nowMs) + WATCH_EVERY_MS);
      const tookMs = this.nowMs - this.stepStart.atMs;
      const isBusy = this.events - this.stepStart.events > STUCK_AFTER_EVENTS;
      if (tookMs <= STUCK_AFTER_MS && !isBusy) continue;
      const clause = `a call had not returned after ${formatMilliseconds(tookMs)}`;
      return new BrokenCallsError(isBusy ? "busy" : "hangs", clause);
    }
  }
}

/**
 * Runs a test in a new simulation. The same lock always gives the same result.
 * @throws BrokenCallsError
 */
export async function withDirectCalls<Result>(
  subject: CalledLock,
  callerCount: number,
  test: (calls: DirectCalls) => Promise<Result>,
): Promise<Result> {
  let result!: Result;
  await runWorld({ random: randomStream(0, "direct calls").float }, async (world) => {
    result = await new DirectCalls(subject, callerCount, world).run(test);
  });
  return result;
}

/** Takes a name as often as the lock allows, so that any other caller must wait. Returns the function that frees it. */
export async function occupy(holder: Caller, name: string, ttlMs: number): Promise<() => Promise<unknown>> {
  const grants: Grant[] = [];
  for (let left = holder.lock.capabilities.holders ?? 1; left > 0; left -= 1) {
    const grant = await holder.acquire(name, ttlMs);
    if (grant) grants.push(grant);
  }
  return () => Promise.all(grants.map((grant) => holder.release(grant)));
}

/** Whether a promise settles within this much virtual time. */
export const settlesWithin = (ms: number, promise: Promise<unknown>): Promise<boolean> =>
  Promise.race([promise.then(() => true), sleep(ms, false)]);
