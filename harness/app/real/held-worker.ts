// Holds back one worker's traffic in the proxy, so that its job can be advanced one round trip at a time.

import type { FaultWorker } from "../../faults/fault.ts";
import type { HeldLock } from "../../program/record/activity.ts";
import type { Request } from "../record/redis-commands.ts";
import { isStatement } from "../record/statements.ts";
import { hasEffect, isJobName, type Targeting } from "./fault-points.ts";
import { parseFault, type RealTestbed, until } from "./testbed.ts";

export const POLL_MS = 20;
/** When a job is stepped command by command up to its side effect, the stepping gives up after this many Redis round trips. */
const MAX_ROUND_TRIPS_PER_JOB = 12;
/** When a job is stepped statement by statement, its paused SQL is released this many times per typical job duration. */
const SQL_RELEASES_PER_JOB_DURATION = 50;
/** How long it may take for a line that a worker prints to reach Holdfast. */
export const MAX_STDOUT_LAG_MS = 300;
/** Extra time to wait for a job's side effect if it is read from a file or database. On a busy machine, a job may take many times longer than usual. */
const EXTRA_EFFECT_WAIT_MS = 5_000;

const UNATTRIBUTED_EFFECT_WARNING =
  "An effect was sent to the producer's EFFECTS_URL, so Holdfast cannot tell which worker sent it. It may therefore have killed a worker too early, and missed a duplicate job. Make each worker read EFFECTS_URL from its own environment.";

interface TrafficGate {
  /** Forwards the bytes paused so far, and pauses all later ones. Resolves with the current time in ns. */
  close(): Promise<number>;
  open(): Promise<void>;
}

/** Creates a gate that pauses the traffic between a worker and the given servers, in one direction. */
export function createTrafficGate(
  { servers: { proxy }, startedAtMonotonicNs }: RealTestbed,
  worker: number,
  direction: "requests" | "replies",
  nodes: readonly string[],
): TrafficGate {
  const id = `gate-${worker}-${direction}-${nodes}`;
  const targets = nodes.map((name) => `client:${worker}-${name}`);
  let isClosed = false;
  return {
    async close(): Promise<number> {
      isClosed = true;
      const parameters = { direction, mode: "hold", way: "both", toxicity: 1 };
      const { atNs } = await proxy.setFault(id, { name: "partition", targets, parameters });
      return Number(atNs - BigInt(startedAtMonotonicNs));
    },
    async open(): Promise<void> {
      if (!isClosed) return;
      isClosed = false;
      await proxy.clearFault(id);
    },
  };
}

export class HeldWorker {
  readonly worker: number;
  readonly replies: TrafficGate;
  readonly requests: TrafficGate;
  readonly statements: TrafficGate | undefined;
  /** The requests whose replies the proxy is holding back. */
  held: Request[] = [];
  heldSinceNs = 0;
  /** When a server sent the latest forwarded reply that delivered a job. */
  deliveredNs = 0;
  private readonly targeting: Targeting;
  private readonly target: FaultWorker;

  constructor(targeting: Targeting, worker: number) {
    const { testbed, holdsStatements } = targeting;
    const { topology, postgres } = testbed.servers;
    const redisNodes = topology.nodes.map(({ name }) => name);
    const heldNodes = postgres && holdsStatements ? [...redisNodes, postgres.node] : redisNodes;
    this.worker = worker;
    this.targeting = targeting;
    this.target = testbed.workers.all[worker - 1] as FaultWorker;
    this.replies = createTrafficGate(testbed, worker, "replies", heldNodes);
    this.requests = createTrafficGate(testbed, worker, "requests", redisNodes);
    this.statements = postgres && createTrafficGate(testbed, worker, "requests", [postgres.node]);
  }

  /** Collects the requests whose replies are held, until the returned function is called. */
  collectHeldRequests(): () => void {
    return this.targeting.testbed.observation.onRequest((request) => {
      if (isStatement(request) && !this.targeting.holdsStatements) return;
      // The proxy may report an older reply late, after the worker has already received it.
      if (request.worker === this.worker && request.value !== "error" && request.atNs > this.heldSinceNs)
        this.held.push(request);
    });
  }

  listHeldLocks(): HeldLock[] {
    const { activity, recorder } = this.targeting.testbed;
    return activity
      .heldLocks()
      .filter(({ worker, incarnation }) => worker === this.worker && incarnation === recorder.incarnationOf(worker));
  }

  /** Forwards the replies held so far, and holds back all later ones. */
  async forwardReplies(): Promise<void> {
    this.heldSinceNs = await this.replies.close();
    this.deliveredNs = this.held.findLast(this.targeting.testbed.observation.deliversJob)?.atNs ?? this.deliveredNs;
    this.held = this.held.filter(({ atNs }) => atNs > this.heldSinceNs);
  }

  async openGates(): Promise<void> {
    await Promise.all([this.requests.open(), this.statements?.open(), this.replies.open()]);
  }

  /** Suspends the worker and drops its paused requests, so that they do not reach a server after the worker has been killed. */
  async dropRequests(): Promise<void> {
    const { testbed } = this.targeting;
    const id = `drop-${this.worker}`;
    await this.target.stop().catch(() => {});
    await testbed.servers.proxy.setFault(id, parseFault(testbed, `reset(target=client:${this.worker})`));
    await testbed.servers.proxy.clearFault(id);
    await Promise.all([this.requests.open(), this.statements?.open()]);
  }

  /** Lets the job run up to its side effect, but holds back the acknowledgement that follows. Resolves with false if no side effect was seen. */
  async advanceToEffect(): Promise<boolean> {
    const { worker, requests, statements, replies } = this;
    const { testbed } = this.targeting;
    const { plan, profile, activity, journal } = testbed;
    const sinceNs = journal.now();
    const isSeen = plan.effects?.in === "output" || plan.effects?.in === "requests";
    // Side effects in a file or database do not identify their worker, so match them by the job id in the worker's dequeue reply.
    const isNamed = [...profile.dequeueCommands.values()].includes(true) && [...activity.done.keys()].some(isJobName);
    // Also stop stepping at a side effect from an unknown worker. It may be this worker's, whose next command would acknowledge the job.
    const isDone = () =>
      isSeen
        ? Math.max(activity.workedNs(worker), activity.workedNs(0)) > sinceNs
        : hasEffect(testbed, this.held, sinceNs);
    const tripMs = 2 * profile.jobMs + MAX_STDOUT_LAG_MS;
    await requests.close();
    if (profile.claims) await statements?.close();
    await replies.open();
    for (let trips = 1; ; trips++) {
      const limitMs = (tripMs + (isSeen || trips > 1 ? 0 : EXTRA_EFFECT_WAIT_MS)) * testbed.clock.slowdown();
      if (await this.stepUntil(isDone, limitMs)) break;
      if (trips === (isSeen || isNamed ? MAX_ROUND_TRIPS_PER_JOB : 1) || !(await this.forwardRequestsUnless(isDone)))
        break;
    }
    // The side effect that ended the stepping may have come from another worker, so wait for this worker's own.
    const isOwn = () => activity.workedNs(worker) > sinceNs || hasEffect(testbed, this.held, sinceNs);
    const waitMs = (tripMs + EXTRA_EFFECT_WAIT_MS) * testbed.clock.slowdown();
    if (isSeen && isDone() && !(await this.stepUntil(isOwn, waitMs)))
      testbed.recorder.noteWorker(worker, "warning", { text: UNATTRIBUTED_EFFECT_WARNING });
    this.heldSinceNs = journal.now();
    return isDone();
  }

  /**
   * Forwards the worker's paused requests, or resolves with false if its job is done. The process is suspended meanwhile, or it could finish and
   * acknowledge the job between the check and the forwarding.
   */
  private async forwardRequestsUnless(isDone: () => boolean, closed = this.requests): Promise<boolean> {
    const { observation } = this.targeting.testbed;
    await this.target.stop().catch(() => {});
    try {
      await Promise.all([observation.effects.caughtUp(), observation.caughtUp()]);
      if (isDone()) return false;
      await closed.close();
      return true;
    } finally {
      await this.target.resume();
    }
  }

  /** Waits for a job's side effect while forwarding its SQL statements one at a time, because the side effect may need a statement or be one. */
  private stepUntil(isDone: () => boolean, limitMs: number): Promise<boolean> {
    const { statements } = this;
    const { testbed, takesTurns } = this.targeting;
    const { claims, jobMs } = testbed.profile;
    if (!statements || !(claims || takesTurns)) return until(testbed.signal, isDone, limitMs, POLL_MS);
    const step = async () => isDone() || !(await this.forwardRequestsUnless(isDone, statements));
    return until(testbed.signal, step, limitMs, Math.max(POLL_MS, jobMs / SQL_RELEASES_PER_JOB_DURATION));
  }
}
