// The volume run: one replica repeats an action 15,000 times, for each action in turn. It finds what breaks only at
// such a size, as a recursion that overflows the stack, or a stamp that outgrows its digits. It yields no figure.

import { KIND, VOLUME_RUN_INDEX } from "../schedule/schedule.ts";
import type { Counterexample } from "../search/counterexample.ts";
import type { World } from "../world/world.ts";
import { countLostWrites, losesWrites } from "./lost-writes.ts";
import {
  catchUp,
  LongRunFailure,
  type MeasuredReplicas,
  NotMeasured,
  type RepeatableAction,
  type WithReplicas,
} from "./measured-replicas.ts";
import { classifyReplicas, openReplicas, type ReplicaKind } from "./open-replicas.ts";
import { OutOfTime, startTimeCheck } from "./time-check.ts";

const REPEATS = 15_000;
/** The replicas sync after this many repeats, or after `maxBacklog`. */
const REPEATS_PER_SYNC = 3_000;
/** With a smaller `maxBacklog`, the run would consist of syncs. */
const MIN_BACKLOG_FOR_VOLUME = 1_000;
/** Work is counted after this many repeats, because an action may send the whole state. */
const REPEATS_PER_COUNT = 100;
/** An action that adds nothing gets this many items to work on. */
const FIRST_ITEMS = 20;
/** A view with more values than this has grown with the repeats. */
const MAX_STEADY_VALUES = 500;
/** The control run has this many repeats, and then tries a write this often. */
const CONTROL = { repeats: 1_000, writes: 40 };

/**
 * The work that one action's repeats may take, in bytes sent. An action and a message count as the bytes that take
 * about as long to simulate.
 */
const MAX_WORK = 80e6;
const WORK_PER_MESSAGE = 500;
const WORK_PER_ACTION: Record<ReplicaKind, number> = { adapter: 500, application: 500, library: 2_000, device: 4_000 };

const STACK_OVERFLOW = /Maximum call stack size exceeded/;
const PROGRAMMING_ERROR = / threw (TypeError|ReferenceError): /;

export interface VolumeOutcome {
  failure?: Counterexample;
  /** The volumes that were not reached, each with its reason. */
  untested: string[];
}

export const VOLUME_LABEL = "each action repeated 15,000 times";

const format = (count: number): string => count.toLocaleString("en");

/** @param limitMs the processor time after which the run is abandoned. Without it, the work is not limited either */
export async function testVolume(world: World, limitMs = Infinity): Promise<VolumeOutcome> {
  const run = new VolumeRun(world, limitMs);
  if (run.maxBacklog < MIN_BACKLOG_FOR_VOLUME) return { untested: [`${VOLUME_LABEL} (maxBacklog)`] };
  const untested: string[] = [];
  const names = await run.listActionNames();
  for (const [at, name] of names.entries()) {
    try {
      await run.test(name);
      world.coverage.events[KIND.operation]! += REPEATS;
      world.coverage.count("operations", REPEATS);
      if (world.hasChanged || !world.adapter.application) world.coverage.count("synced changes");
    } catch (error) {
      const reason = excuse(error, name);
      if (reason === undefined) {
        if (!(error instanceof LongRunFailure)) throw error;
        const text = `one replica runs ${name} ${format(run.repeats)} times, and all sync`;
        return { failure: error.toCounterexample(text, run.repeats), untested };
      }
      const what = run.repeats < REPEATS ? `more than ${format(run.repeats)}` : `the checks after ${format(REPEATS)}`;
      const isOver = error instanceof OutOfTime;
      const others = isOver && at + 1 < names.length ? `, and any of ${names.slice(at + 1).join(", ")}` : "";
      untested.push(`${what} repeats of ${name}${others} (${reason})`);
      if (isOver) break;
    }
  }
  return { untested };
}

/** Returns why the run cannot go on, or undefined if the error shows a defect. */
function excuse(error: unknown, action: string): string | undefined {
  if (error instanceof NotMeasured) return error.message;
  const { message } = error as Error;
  const failure = error instanceof LongRunFailure ? error.failure : undefined;
  // Holdfast copies and compares data recursively. Such an overflow has no frame of the user's code at its top.
  if (STACK_OVERFLOW.test(message)) return failure?.place ? undefined : "the data is nested too deeply to compare";
  // An application may have a limit of its own, beyond which it refuses an action.
  return message.startsWith(`${action} threw `) && !PROGRAMMING_ERROR.test(message) ? message : undefined;
}

class VolumeRun {
  /** How often the current action has begun. */
  repeats = 0;
  private readonly world: World;
  private readonly withReplicas: WithReplicas;
  readonly maxBacklog: number;
  private readonly maxWork: number;
  private workLeft = 0;

  constructor(world: World, limitMs: number) {
    this.world = world;
    this.withReplicas = openReplicas(world, startTimeCheck(world, limitMs, VOLUME_RUN_INDEX));
    this.maxBacklog = world.adapter.application?.definition.maxBacklog ?? Infinity;
    this.maxWork = limitMs === Infinity ? Infinity : MAX_WORK;
  }

  /** Lists the actions to repeat. Those that add come last, because large data makes them the slowest. */
  listActionNames(): Promise<string[]> {
    return this.withReplicas(async (replicas) =>
      ["edits", "additions"].flatMap((wanted) =>
        replicas.listActions().flatMap(({ name, kind }) => (kind === wanted ? name : [])),
      ),
    );
  }

  /** @throws LongRunFailure or NotMeasured */
  async test(name: string): Promise<void> {
    this.repeats = 0;
    this.workLeft = this.maxWork;
    const suspects = await this.withReplicas(async (replicas) => {
      const action = await prepare(replicas, name);
      const writes = await listVisibleWrites(replicas);
      while (this.repeats < REPEATS) await this.runBatch(replicas, action);
      const suspects = await this.listSuspects(replicas, action, writes);
      await this.finish(replicas);
      return suspects;
    });
    for (const suspect of suspects) {
      if (!(await this.passesControl(name, suspect))) continue;
      throw new LongRunFailure({
        oracle: "LATER-WRITE-LOST",
        region: this.world.hasServer ? 1 : 0,
        expected: `${suspect} takes effect, as it always does after ${format(CONTROL.repeats)} repeats`,
        actual: `after ${format(REPEATS)} repeats, ${suspect} often or always has no effect`,
      });
    }
  }

  private async runBatch(replicas: MeasuredReplicas, action: RepeatableAction): Promise<void> {
    const counts = Math.max(1, Math.floor(Math.min(REPEATS_PER_SYNC, this.maxBacklog) / REPEATS_PER_COUNT));
    for (let left = counts; left > 0 && this.repeats < REPEATS; left--) {
      await this.spendWork(replicas, REPEATS_PER_COUNT, async () => {
        for (let turn = 0; turn < REPEATS_PER_COUNT; turn++) {
          this.repeats++;
          await action.run(0);
        }
      });
    }
    await this.spendWork(replicas, 0, () => catchUp(replicas));
  }

  private async spendWork(replicas: MeasuredReplicas, actions: number, work: () => Promise<void>): Promise<void> {
    const { world } = this;
    if (this.workLeft <= 0) throw new NotMeasured(`it is costly; use --index ${VOLUME_RUN_INDEX} to run it all`);
    const messagesBefore = world.mail.count;
    this.workLeft -= await replicas.countSentBytes(work);
    this.workLeft -= WORK_PER_MESSAGE * (world.mail.count - messagesBefore);
    this.workLeft -= WORK_PER_ACTION[classifyReplicas(world)] * actions;
  }

  /**
   * Lists the writes that no longer take effect. A view that shows only some of the repeated additions may hide a
   * write, so nothing is suspected then.
   */
  private async listSuspects(
    replicas: MeasuredReplicas,
    repeated: RepeatableAction,
    writes: readonly RepeatableAction[],
  ): Promise<string[]> {
    const { definition, profile } = this.world.adapter.application ?? {};
    if (definition?.syncChangesView || profile?.hasExpiringData) return [];
    const { size } = await replicas.readWrittenValues();
    const judged = writes.filter(
      ({ name }) => size >= REPEATS || (size <= MAX_STEADY_VALUES && name === repeated.name),
    );
    const suspects: string[] = [];
    for (const write of judged) if (await losesWrites(replicas, write)) suspects.push(write.name);
    return suspects;
  }

  private async finish(replicas: MeasuredReplicas): Promise<void> {
    await replicas.restart?.();
    await catchUp(replicas);
    for (const action of replicas.listActions()) await action.run(replicas.count - 1);
    await catchUp(replicas);
    // A new replica has missed every change.
    if (this.maxBacklog >= REPEATS) await replicas.finish?.();
  }

  /** Whether a write always takes effect after far fewer repeats. If not, the application refuses it by design. */
  private passesControl(repeated: string, suspect: string): Promise<boolean> {
    return this.withReplicas(async (replicas) => {
      const action = await prepare(replicas, repeated);
      await listVisibleWrites(replicas);
      for (let left = CONTROL.repeats; left > 0; left--) await action.run(0);
      await catchUp(replicas);
      return (await countLostWrites(replicas, findAction(replicas, suspect), CONTROL.writes)) === 0;
    });
  }
}

const findAction = (replicas: MeasuredReplicas, name: string): RepeatableAction =>
  replicas.listActions().find((action) => action.name === name)!;

/** Gives new replicas their first items, and returns the action to repeat. */
async function prepare(replicas: MeasuredReplicas, name: string): Promise<RepeatableAction> {
  await replicas.agree();
  await addFirstItems(replicas);
  return findAction(replicas, name);
}

async function addFirstItems(replicas: MeasuredReplicas): Promise<void> {
  const addition = replicas.listActions().find(({ kind }) => kind === "additions");
  for (let left = FIRST_ITEMS; left > 0; left--) await addition?.run(0);
  await replicas.agree();
}

/** Lists the actions that add or remove a unique value, so that a view shows whether they took effect. */
async function listVisibleWrites(replicas: MeasuredReplicas): Promise<RepeatableAction[]> {
  const writes: RepeatableAction[] = [];
  for (const action of replicas.listActions())
    if ((await countLostWrites(replicas, action, 1)) === 0) writes.push(action);
  // One of the actions may have removed everything.
  await addFirstItems(replicas);
  return writes;
}
