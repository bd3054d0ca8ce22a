// What the long run and the volume run need from replicas. application-replicas.ts and adapter-replicas.ts
// implement it.

import type { ChangeKind } from "../../results/converge-costs.ts";
import type { Counterexample } from "../search/counterexample.ts";
import { same } from "../values.ts";
import type { Failure } from "../world/world.ts";

export interface CountedData {
  bytes: number;
  /** What was counted, as a phrase for reports. */
  counted: string;
}

export interface RepeatableAction {
  /** As reports show it. */
  name: string;
  kind: ChangeKind;
  /** Runs the action without reading a view. */
  run(replica: number): Promise<void>;
}

export interface MeasuredReplicas {
  /** The number of replicas that can act. The last one is the one that goes offline. */
  readonly count: number;
  /** What counts as traffic, as a phrase for reports. */
  readonly countedTraffic: string;
  /** The kinds of backlog that the actions allow. Each works on the data that the earlier ones have left. */
  readonly backlogKinds: readonly ChangeKind[];
  /** Runs a random action. In the long term, these actions leave the size of the view constant. */
  act(replica: number): Promise<void>;
  /** Lists one small edit of each kind, by the first replica. */
  listEdits(): (() => Promise<void>)[];
  listActions(): RepeatableAction[];
  /** Lets the first replica make `count` changes, of which the last one receives nothing yet. */
  makeBacklog(kind: ChangeKind, count: number): Promise<void>;
  /**
   * Runs one round, in which each replica that is online syncs with each of its peers.
   * @param isLarge true if so much may arrive that the views must not be read after each message
   */
  sync(isLarge?: boolean): Promise<void>;
  /** Returns the views of the replicas that are online. */
  readViews(): Promise<unknown[]>;
  /** Returns the unique values that the first replica shows. */
  readWrittenValues(): Promise<Set<unknown>>;
  /** Keeps the last replica offline while `work` runs, and then syncs until the views agree. */
  whileOffline(work: () => Promise<void>): Promise<void>;
  /** Syncs until the views agree. @throws LongRunFailure or NotMeasured if they never do */
  agree(): Promise<void>;
  measureState(): Promise<{ state?: CountedData | undefined; server?: CountedData | undefined }>;
  countSentBytes(work: () => Promise<unknown>): Promise<number>;
  /** Lets time pass without an edit or a sync. Absent if the replicas cannot send by themselves. */
  countIdleMessagesPerMinute?(): Promise<number | undefined>;
  /** Restarts the first replica from what it has saved, if it can. */
  restart?(): Promise<void>;
  /** Runs the final checks. Returns the bytes that a new replica exchanged, if one could join. */
  finish?(): Promise<number | undefined>;
}

/** Creates new replicas, and closes them after `work`. @throws LongRunFailure */
export type WithReplicas = <Value>(work: (replicas: MeasuredReplicas) => Promise<Value>) => Promise<Value>;

/** The code under test has failed a check. */
export class LongRunFailure extends Error {
  readonly failure: Pick<Failure, "oracle" | "region" | "expected" | "actual"> & Partial<Failure>;

  constructor(failure: LongRunFailure["failure"]) {
    super(failure.actual);
    this.failure = failure;
  }

  /** @param text what the run did, as its only step */
  toCounterexample(text: string, actions: number): Counterexample {
    const { oracle, region, expected, actual, about, place } = this.failure;
    const steps = [{ kind: "long run", region, text }];
    const events = { eventsBefore: actions, eventsAfter: actions };
    return { oracle, region, expected, actual, about, place, steps, failedAt: steps.length, ...events };
  }
}

/** The run cannot go on, although nothing has failed. The message is the reason, as a clause for reports. */
export class NotMeasured extends Error {}

/** A server may take this many rounds to persist a write and pass it on. */
const MAX_ROUNDS_WITHOUT_CHANGE = 20;
/** Enough for a backlog that arrives one change at a time. */
const MAX_ROUNDS = 10_000;

export const areEqual = (views: readonly unknown[]): boolean => views.every((view) => same(view, views[0]));

/** Syncs much data until the views agree. @throws LongRunFailure or NotMeasured if they never do */
export async function catchUp(replicas: MeasuredReplicas): Promise<void> {
  if ((await countRoundsToAgree(replicas, () => replicas.sync(true))) === undefined) await replicas.agree();
}

/** Repeats `round` until the views agree. Returns the number of rounds, or undefined if they stop making progress. */
export async function countRoundsToAgree(
  replicas: MeasuredReplicas,
  round = () => replicas.sync(),
): Promise<number | undefined> {
  let before: unknown[] = [];
  for (let rounds = 1, unchanged = 0; unchanged < MAX_ROUNDS_WITHOUT_CHANGE && rounds < MAX_ROUNDS; rounds++) {
    await round();
    const views = await replicas.readViews();
    if (areEqual(views)) return rounds;
    unchanged = same(views, before) ? unchanged + 1 : 0;
    before = views;
  }
  return undefined;
}
