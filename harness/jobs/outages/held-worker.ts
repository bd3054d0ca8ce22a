// Holds back one worker's traffic in the proxy, so that its job can be advanced one round trip at a time.

import type { FaultWorker } from "../../faults/fault.ts";
import { hasSelfReportedEffects, listRoles } from "../../service/plan.ts";
import type { HeldLock } from "../../service/record/activity.ts";
import { listEffects, type SteppedEffect } from "../../service/record/events.ts";
import type { Request } from "../record/redis-commands.ts";
import { isStatement } from "../record/statements.ts";
import type { Targeting } from "./fault-points.ts";
import { parseFault, type RealTestbed, until } from "./real-testbed.ts";

export const POLL_MS = 20;
/** How long it may take for a line that a worker prints to reach Holdfast. */
export const MAX_STDOUT_LAG_MS = 300;
/**
 * Extra time to wait for a stepped job's side effect. On a busy machine, a job may take many times longer than usual.
 */
const EXTRA_EFFECT_WAIT_MS = 5_000;
/** Only this many round trips restart the wait for the side effect, because an idle worker may poll forever. */
const MAX_AWAITED_ROUND_TRIPS = 40;

interface TrafficGate {
  /** Forwards the bytes paused so far, and pauses all later ones. Resolves with the current time in ns. */
  close(): Promise<number>;
  open(): Promise<void>;
  /** Whether requests have been waiting at the gate for this long, counted from the first call that saw them. */
  hasHeldRequestsFor(durationMs: number): Promise<boolean>;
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
  let heldSinceMs: number | undefined;
  return {
    async close(): Promise<number> {
      isClosed = true;
      heldSinceMs = undefined;
      const parameters = { direction, mode: "hold", way: "both", toxicity: 1 };
      const { atNs } = await proxy.setFault(id, { name: "partition", targets, parameters });
      return Number(atNs - BigInt(startedAtMonotonicNs));
    },
    async open(): Promise<void> {
      if (!isClosed) return;
      isClosed = false;
      await proxy.clearFault(id);
    },
    async hasHeldRequestsFor(durationMs: number): Promise<boolean> {
      if (!(await proxy.holdsRequests(id))) return false;
      heldSinceMs ??= performance.now();
      return performance.now() - heldSinceMs >= durationMs;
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

  /**
   * Suspends the worker and drops its paused requests, so that they do not reach a server after the worker has been
   * killed.
   */
  async dropRequests(): Promise<void> {
    const { testbed } = this.targeting;
    const id = `drop-${this.worker}`;
    await this.target.stop().catch(() => {});
    await testbed.servers.proxy.setFault(id, parseFault(testbed, `reset(target=client:${this.worker})`));
    await testbed.servers.proxy.clearFault(id);
    await Promise.all([this.requests.open(), this.statements?.open()]);
  }

  /**
   * Lets the job run up to its side effect, but holds back the acknowledgement that follows. Each request is forwarded
   * as soon as it is clear that no side effect preceded it, because the job's lease keeps running.
   */
  async advanceToEffect(): Promise<SteppedEffect> {
    const others = this.listPossibleAuthors();
    await Promise.all(others.map((other) => other.stop().catch(() => {})));
    try {
      return (await this.stepUntilEffect()) ? "own" : "none";
    } finally {
      await Promise.all(others.map((other) => other.resume()));
    }
  }

  /**
   * Lists the running workers whose effects could be taken for this worker's, because a row or a line in a file does
   * not name its author. The run of a cron job has only one worker, which claimed it.
   */
  private listPossibleAuthors(): FaultWorker[] {
    const { plan, profile, workers, ticker } = this.targeting.testbed;
    if (ticker || !profile.effectWorkers.includes(0)) return [];
    const numbers = listRoles(plan).flatMap((role) => role.workers);
    return numbers.flatMap((other) =>
      other === this.worker || workers.isEnding(other) ? [] : workers.all[other - 1]!,
    );
  }

  private async stepUntilEffect(): Promise<boolean> {
    const { testbed, takesTurns } = this.targeting;
    const { plan, profile, observation, recorder, journal, clock, signal } = testbed;
    // A logger may write a job's line after the job has sent its acknowledgement.
    const gates = new Map([[this.requests, hasSelfReportedEffects(plan) ? MAX_STDOUT_LAG_MS * clock.slowdown() : 0]]);
    if (this.statements && (profile.claims || takesTurns)) gates.set(this.statements, 0);
    for (const gate of gates.keys()) await gate.close();
    // Read the side effects of earlier jobs first, including the writes that suspended workers had already sent.
    await observation.caughtUp();
    await observation.effects.caughtUp();
    const earlierEvents = recorder.events.length;
    const hasEffect = () =>
      listEffects(recorder.events.slice(earlierEvents)).some(({ worker }) => worker === this.worker || worker === 0);
    const mayBeDone = () => !plan.effects || hasEffect();
    await this.replies.open();

    const limitNs = (2 * profile.jobMs + EXTRA_EFFECT_WAIT_MS) * clock.slowdown() * 1e6;
    let [roundTrips, waitsSinceNs] = [0, journal.now()];
    const step = async (): Promise<boolean> => {
      for (const [gate, lagMs] of gates) {
        if (mayBeDone() || !(await gate.hasHeldRequestsFor(lagMs))) continue;
        await this.forwardRequestsUnless(mayBeDone, gate);
        if (++roundTrips <= MAX_AWAITED_ROUND_TRIPS) waitsSinceNs = journal.now();
      }
      return hasEffect() || journal.now() - waitsSinceNs > limitNs;
    };
    await until(signal, step, Number.POSITIVE_INFINITY, POLL_MS);
    this.heldSinceNs = journal.now();
    return hasEffect();
  }

  /**
   * Forwards the worker's paused requests, unless its job may be done. The process is suspended meanwhile, or it could
   * finish and acknowledge the job between the check and the forwarding.
   */
  private async forwardRequestsUnless(mayBeDone: () => boolean, gate: TrafficGate): Promise<void> {
    const { observation } = this.targeting.testbed;
    await this.target.stop().catch(() => {});
    try {
      await Promise.all([observation.effects.caughtUp(), observation.caughtUp()]);
      if (!mayBeDone()) await gate.close();
    } finally {
      await this.target.resume();
    }
  }
}
