// The long run: thousands of actions that keep the view's size constant, with one replica offline for a part of them.
// It measures what the replicas cost. Its seed and size are fixed, so that two commits run the same actions.

import type { ReplicaCosts } from "../../results/converge-costs.ts";
import { QUADRATIC_STATE } from "../oracles/registry.ts";
import { canMissBacklog } from "../replicas/backlog.ts";
import { KIND, LONG_RUN_INDEX } from "../schedule/schedule.ts";
import type { Counterexample } from "../search/counterexample.ts";
import { same } from "../values.ts";
import type { World } from "../world/world.ts";
import { countBytes } from "./bytes.ts";
import {
  countRoundsToAgree,
  LongRunFailure,
  type MeasuredReplicas,
  NotMeasured,
  type WithReplicas,
} from "./measured-replicas.ts";
import { measureMergeGrowth } from "./merge-growth.ts";
import { classifyReplicas, openReplicas } from "./open-replicas.ts";
import { startTimeCheck } from "./time-check.ts";

/** The run consists of batches of actions, each followed by a round of sync. Slow kinds of replicas get less work. */
const BATCHES = 100;
const USUAL_SIZES = {
  device: { actionsPerBatch: 10, mergedChanges: 400 },
  library: { actionsPerBatch: 40, mergedChanges: 400 },
  adapter: { actionsPerBatch: 40, mergedChanges: 1_000 },
  application: { actionsPerBatch: 40, mergedChanges: 2_000 },
};
const BATCHES_PER_SAMPLE = 5;
/** The partition begins after the first quarter. With an adapter, it spans over 1,000 removals. */
const MAX_OFFLINE_BATCHES = 65;
/** A collector needs further rounds to learn that its peers have seen everything. */
const ROUNDS_TO_COLLECT = 3;
/** Each doubling of the history doubles a linear state, and quadruples a quadratic one. */
const QUADRATIC_GROWTH_PER_DOUBLING = 3.2;
const MAX_CONSTANT_VIEW_GROWTH = 2;

export interface LongRunOutcome {
  costs?: ReplicaCosts | undefined;
  failure?: Counterexample;
  /** Why the run was abandoned, as a clause for reports. If it has `costs`, those lack only the cost of merging. */
  notMeasured?: string;
}

interface LongRunSize {
  actionsPerBatch: number;
  offlineBatches: number;
  /** The larger of the two backlogs whose merges are compared. */
  mergedChanges: number;
}

/** @param limitMs the processor time after which the run is abandoned */
export async function measureCosts(world: World, limitMs = Infinity): Promise<LongRunOutcome> {
  const run = new LongRun(world, limitMs);
  try {
    const costs = await run.measure();
    world.coverage.events[KIND.operation]! += costs.actions;
    world.coverage.count("operations", costs.actions);
    if (costs.editBytes !== undefined) world.coverage.count("synced changes");
    return { costs };
  } catch (error) {
    if (error instanceof NotMeasured) return { costs: run.costs, notMeasured: error.message };
    if (!(error instanceof LongRunFailure)) throw error;
    return { failure: error.toCounterexample(run.describeProgress(), run.actions) };
  }
}

/** An application's `maxBacklog` and `maxOfflineMs` bound the run. */
function chooseSize(world: World): LongRunSize {
  const { application } = world.adapter;
  const { maxBacklog = Infinity } = application?.definition ?? {};
  const usual = USUAL_SIZES[classifyReplicas(world)];
  const actionsPerBatch = Math.min(usual.actionsPerBatch, maxBacklog);
  const mayGoOffline = application === undefined || canMissBacklog(application);
  return {
    actionsPerBatch,
    offlineBatches: mayGoOffline ? Math.min(MAX_OFFLINE_BATCHES, Math.floor(maxBacklog / actionsPerBatch)) : 0,
    mergedChanges: 4 * Math.floor(Math.min(usual.mergedChanges, maxBacklog) / 4),
  };
}

class LongRun {
  actions = 0;
  /** Set once only the cost of merging remains to be measured. */
  costs: ReplicaCosts | undefined;
  private readonly world: World;
  private readonly size: LongRunSize;
  private readonly withReplicas: WithReplicas;
  private readonly sizes: ReplicaCosts["sizes"] = [];
  private counted: Omit<ReplicaCosts["counted"], "traffic"> = {};
  private partition: ReplicaCosts["partition"];

  constructor(world: World, limitMs: number) {
    this.world = world;
    this.size = chooseSize(world);
    this.withReplicas = openReplicas(world, startTimeCheck(world, limitMs, LONG_RUN_INDEX));
  }

  async measure(): Promise<ReplicaCosts> {
    const { withReplicas, size } = this;
    const costs = await withReplicas((replicas) => this.measureSteadyUse(replicas));
    if (costs.idleMessagesPerMinute)
      costs.uneditedMessagesPerMinute = await withReplicas(async (replicas) => {
        await replicas.agree();
        return await replicas.countIdleMessagesPerMinute!();
      });
    this.costs = costs;
    const merge = size.mergedChanges > 0 ? await measureMergeGrowth(withReplicas, size.mergedChanges) : undefined;
    return { ...costs, ...(merge && { merge }) };
  }

  describeProgress(): string {
    const { size, partition } = this;
    const format = (count: number) => count.toLocaleString("en");
    if (this.costs) return `one replica makes up to ${format(size.mergedChanges)} changes of each kind, and all sync`;
    const offline = partition
      ? `, and one is offline from action ${format(partition.from)} to ${format(partition.to)}`
      : "";
    return `the replicas run ${format(this.actions)} actions, with a sync after every ${size.actionsPerBatch}${offline}`;
  }

  private async measureSteadyUse(replicas: MeasuredReplicas): Promise<ReplicaCosts> {
    const { actionsPerBatch } = this.size;
    const offlineBatches = replicas.count > 1 ? this.size.offlineBatches : 0;
    await replicas.agree();
    await this.runBatches(replicas, BATCHES / 4, replicas.count);
    if (offlineBatches > 0) {
      this.partition = { from: this.actions, to: this.actions + offlineBatches * actionsPerBatch };
      await replicas.whileOffline(() => this.runBatches(replicas, offlineBatches, replicas.count - 1));
    }
    await this.runBatches(replicas, 0.75 * BATCHES - offlineBatches, replicas.count);
    const stateGrowth = this.judgeGrowth();
    const idleBytes = await replicas.countSentBytes(() => replicas.sync());
    const edits = await this.measureEdits(replicas);
    const idleMessagesPerMinute = await replicas.countIdleMessagesPerMinute?.();
    const joinBytes = await replicas.finish?.();
    return {
      actions: this.actions,
      regions: this.world.regions.length,
      counted: { ...this.counted, traffic: replicas.countedTraffic },
      sizes: this.sizes,
      partition: this.partition,
      stateGrowth,
      idleBytes,
      ...edits,
      idleMessagesPerMinute,
      joinBytes,
    };
  }

  /** @param writers the number of replicas that take turns to act */
  private async runBatches(replicas: MeasuredReplicas, batches: number, writers: number): Promise<void> {
    const { actionsPerBatch } = this.size;
    for (let left = batches; left > 0; left--) {
      for (let turn = 0; turn < actionsPerBatch; turn++) await replicas.act(this.actions++ % writers);
      await replicas.sync(true);
      const batch = this.actions / actionsPerBatch;
      if (batch === BATCHES / 4 || batch === BATCHES) await this.comeToRest(replicas);
      const [view] = await replicas.readViews();
      if (batch % BATCHES_PER_SAMPLE === 0) await this.takeSample(replicas, view);
    }
  }

  private async comeToRest(replicas: MeasuredReplicas): Promise<void> {
    await replicas.agree();
    for (let round = 0; round < ROUNDS_TO_COLLECT; round++) await replicas.sync();
  }

  private async takeSample(replicas: MeasuredReplicas, view: unknown): Promise<void> {
    const { state, server } = await replicas.measureState();
    this.counted = { state: state?.counted, server: server?.counted };
    const { actions } = this;
    this.sizes.push({ actions, viewBytes: countBytes(view), stateBytes: state?.bytes, serverBytes: server?.bytes });
  }

  /**
   * Returns the factor by which a replica's state grew after the first quarter.
   * @throws LongRunFailure if a state grew with the square of the history, although the view did not grow
   */
  private judgeGrowth(): number | undefined {
    const samples = [1 / 4, 1 / 2, 1].map((share) => this.sizes[share * this.sizes.length - 1]!);
    const [first, , last] = samples as [(typeof samples)[0], unknown, (typeof samples)[0]];
    for (const kind of ["stateBytes", "serverBytes"] as const) {
      const [quarter, half, whole] = samples.map((sample) => sample[kind]);
      if (!quarter || !half || !whole || last.viewBytes > MAX_CONSTANT_VIEW_GROWTH * first.viewBytes) continue;
      if (Math.min(half / quarter, whole / half) < QUADRATIC_GROWTH_PER_DOUBLING) continue;
      const points = samples.map((sample) => `${sample[kind]!.toLocaleString("en")} bytes after ${sample.actions}`);
      throw new LongRunFailure({
        oracle: QUADRATIC_STATE,
        region: kind === "stateBytes" && this.world.hasServer ? 1 : 0,
        expected: "twice the actions leave at most twice the state",
        actual: `${points.join(", ")} actions, for a view of ${last.viewBytes.toLocaleString("en")} bytes`,
      });
    }
    return first.stateBytes && last.stateBytes ? last.stateBytes / first.stateBytes : undefined;
  }

  /** Returns the figures of the costliest edit, so that one wasteful action among many still shows. */
  private async measureEdits(replicas: MeasuredReplicas): Promise<Pick<ReplicaCosts, "editBytes" | "agreementRounds">> {
    const edits: { bytes: number; rounds: number }[] = [];
    for (const edit of replicas.listEdits()) {
      const [before] = await replicas.readViews();
      let rounds: number | undefined;
      const bytes = await replicas.countSentBytes(async () => {
        await edit();
        rounds = await countRoundsToAgree(replicas);
      });
      const [after] = await replicas.readViews();
      // An edit that no view shows gives no sign of having arrived.
      if (rounds !== undefined && !same(before, after)) edits.push({ bytes, rounds });
      await replicas.agree();
    }
    if (edits.length === 0) return {};
    const most = (kind: "bytes" | "rounds") => Math.max(...edits.map((edit) => edit[kind]));
    return { editBytes: most("bytes"), agreementRounds: most("rounds") };
  }
}
