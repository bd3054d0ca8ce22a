// Turns a failing schedule into a counterexample: reruns it to record its steps, shrinks the recording, checks that it
// fails reproducibly, and describes each remaining step for the report. Also replays stored counterexamples.

import type { Awaitable } from "../../contracts/crdt-adapter.ts";
import type { ConvergeFailure, ConvergeStep } from "../../results/converge-schema.ts";
import { LAW_ORACLES } from "../oracles/end-oracles.ts";
import { listDefinedSyncOptions } from "../replicas/application.ts";
import { describeLostWrite } from "../replicas/causality.ts";
import { StepLog } from "../replicas/step-log.ts";
import { listDifferences } from "../replicas/view-differences.ts";
import { cellNames } from "../schedule/key-pool.ts";
import {
  EVENT_KINDS,
  type EventKind,
  eventCount,
  HEAD,
  HEADER,
  START_IN_1970_MS,
  STRIDE,
} from "../schedule/schedule.ts";
import { runTask, type Task, wait } from "../task.ts";
import { show, UnstorableValue } from "../values.ts";
import { EVENTS } from "../world/events.ts";
import { HEARTBEAT } from "../world/heartbeat.ts";
import { type RecordedStep, type Recording, recordStep, StaleStep } from "../world/recorded-steps.ts";
import type { PreparedAdapter } from "../world/replica.ts";
import { type RunHooks, Runner } from "../world/runner.ts";
import type { Failure, World, WorldOptions } from "../world/world.ts";
import { contrastWithPassingRun } from "./contrast.ts";
import { FinalSteps } from "./final-steps.ts";
import { type IsOver, shrink } from "./shrink.ts";
import { describeEvent, describeStep, formatReplicaValue, withAcknowledgements } from "./step-texts.ts";

/** A failing schedule for the report: shrunk, with a text for each step. */
export type Counterexample = Omit<ConvergeFailure, "seed" | "index" | "replay" | "file"> & {
  /**
   * The steps in replayable form, for the counterexample file. Absent if a step has a value that cannot be serialized.
   */
  recording?: Recording | undefined;
};

/**
 * How often a shrunk counterexample is rerun to confirm it, because a CRDT with unseeded randomness may fail only
 * sometimes.
 */
const CONFIRMATION_RUNS = 5;

/**
 * Shrinks a schedule that fails the check `oracle`, and describes the remaining steps.
 * @param deep whether the slow checks run. It must match the original run, because they can fail before other checks
 * @returns a result with a different `oracle` if the failure is not reproducible
 */
export function* shrinkAndDescribe(
  runner: Runner,
  schedule: Int32Array,
  oracle: string,
  deep: boolean,
  isOver?: IsOver,
): Task<Counterexample> {
  const found = yield* describeSchedule(runner, schedule, deep);
  const { recording, about } = found;
  const { application } = runner.world.adapter;
  if (found.oracle !== oracle || recording === undefined) return found;
  const events = eventCount(schedule);
  // If the failure was detected at a specific step, shrinking accepts only schedules that also fail at a step. A
  // shorter schedule might fail in the final exchange instead, but would explain less.
  const atEvent = application ? runner.world.event < events : found.eventsBefore < events || found.failedAt < events;
  const isLaw = LAW_ORACLES.some(({ name }) => name === oracle);
  const hooks = { skipsFinish: atEvent, skipsExchange: isLaw };
  const runners = new Map([[recording.regions, runner]]);
  const sizedRunner = ({ regions }: Recording): Runner => {
    const known = runners.get(regions) ?? runner.withSize(regions);
    runners.set(regions, known);
    return known;
  };
  function* stillFails(candidate: Recording): Task<boolean> {
    const failure = yield* wait(sizedRunner(candidate).replay(candidate, hooks));
    // Also require the same field or exception (`about`), so that shrinking does not drift to a different bug.
    return failure?.oracle === oracle && failure.about === about;
  }
  const { recording: shrunk, wasCutShort } = yield* wait(
    shrink(recording, {
      fields: runner.world.adapter.fields,
      hasServer: runner.world.hasServer,
      actions: application?.actions,
      // Simulated devices are slow, so let the shrinker try only as many orders of the final sync as there are regions.
      // The orders differ only in which device syncs first.
      finishOrders: application?.definition.environment && recording.regions,
      stillFails: (candidate) => runTask(stillFails(candidate)),
      isOver,
    }),
  );
  const described = yield* describeRecording(sizedRunner(shrunk), shrunk);
  const isStopped = (): boolean => runner.world.heartbeat[HEARTBEAT.stop] === 1;
  for (let run = 0; run < CONFIRMATION_RUNS && described.oracle === oracle && !isStopped(); run++) {
    const again = yield* describeRecording(sizedRunner(shrunk), shrunk);
    if (again.oracle !== oracle) return again;
  }
  const isExplained = described.oracle === oracle && !wasCutShort && !isStopped();
  const contrast = isExplained ? yield* contrastWithPassingRun(sizedRunner(shrunk), shrunk) : undefined;
  return {
    ...described,
    steps: wasCutShort ? described.steps : withAcknowledgements(described.steps, runner.world.hasServer),
    eventsBefore: found.eventsBefore,
    ...(contrast && { contrast }),
    ...(found.lacks && { lacks: found.lacks }),
    shrinkingCutShort: wasCutShort || undefined,
  };
}

/** Runs a schedule, and describes its steps and its failure. */
export function* describeSchedule(runner: Runner, schedule: Int32Array, deep: boolean): Task<Counterexample> {
  return yield* describe(runner, (each, hooks) => each.run(schedule, deep, hooks), {
    events: eventCount(schedule),
    kindOf: (event) => EVENT_KINDS[schedule[HEADER + event * STRIDE]!]!,
    ending: { finish: schedule[HEAD.finish]!, random: schedule[HEAD.random]!, deep },
  });
}

/**
 * Replays a recorded schedule, and describes its steps for the report. The result's `oracle` is the name of the failed
 * check, or "" if all checks pass.
 */
export function* describeRecording(runner: Runner, recording: Recording): Task<Counterexample> {
  const { steps, finish, random, deep } = recording;
  const described = yield* describe(runner, (each, hooks) => each.replay(recording, hooks), {
    events: steps.length,
    kindOf: (event) => steps[event]!.event as EventKind,
    ending: { finish, random, deep },
  });
  const { lastExecution } = runner;
  if (lastExecution === undefined || described.oracle === "") return described;
  if (described.steps.some(({ kind }) => kind === "cache")) {
    const control = yield* wait(runner.withChange({ hasHttpCache: false }).replay(recording));
    if (control?.oracle === described.oracle) described.failsWithoutCache = true;
  }
  const times = lastExecution.history.records.map(({ wallMs }) => wallMs);
  if (
    described.oracle === "DIVERGED" &&
    lastExecution.devices.time.hadClockReads &&
    new Set(times).size < times.length
  ) {
    const control = yield* wait(runner.withChange({ separatesActions: true }).replay(recording));
    if (control?.oracle !== described.oracle) described.needsEqualTimes = true;
  }
  return described;
}

interface ScheduleOutline {
  events: number;
  kindOf(event: number): EventKind;
  ending: Pick<Recording, "finish" | "random" | "deep">;
}

type Run = (runner: Runner, hooks: RunHooks) => Awaitable<Failure | undefined>;

function* describe(runner: Runner, run: Run, described: ScheduleOutline): Task<Counterexample> {
  const { steps, recorded, failure, failedAt, values, valueAtStart } = yield* trace(runner, run, described);
  const field = runner.world.adapter.fields.find(({ name }) => name === failure?.about);
  const recording = recorded && { ...recordingOf(runner, described), steps: recorded };
  return {
    oracle: failure?.oracle ?? "",
    about: failure?.about,
    fieldType: field?.type,
    ...(failure?.place && { place: failure.place }),
    ...(runner.lastExecution && {
      needs: [...runner.lastExecution.used].sort(),
      lacks: failure?.lacks,
      syncsBy: listDefinedSyncOptions(runner.lastExecution.devices.application),
      maxClockSkewMs: runner.lastExecution.devices.application.definition.maxClockSkewMs,
      lostWrite: runner.lastExecution.isIdle ? describeLostWrite(runner.lastExecution) : undefined,
      ...runner.lastExecution.devices.stepLog!.explanation,
      ...(failure?.expectedViews && {
        differences: listDifferences(failure.expectedViews, runner.lastExecution.devices.all[failure.region]!.view),
      }),
    }),
    eventsBefore: failure?.performedSteps ?? Math.min(described.events, (failure?.event ?? described.events) + 1),
    eventsAfter: described.events,
    steps,
    failedAt,
    region: failure?.region ?? 0,
    comparedWith: failure?.comparedWith,
    expected: failure?.expected ?? "",
    actual:
      failure?.thrown && !runner.lastExecution
        ? `${yield* throwerOf(runner, run)}${failure.actual}`
        : (failure?.actual ?? ""),
    values,
    valueAtStart,
    recording,
  };
}

function recordingOf({ world, allOracles }: Runner, { ending }: ScheduleOutline): Omit<Recording, "steps"> {
  return {
    regions: world.regions.length,
    deep: ending.deep,
    all: allOracles,
    cells: cellNames(world.pool).map((cell) => [...cell]),
    encodings: world.capabilities.encodings.map(({ name }) => name),
    finish: ending.finish,
    random: ending.random,
    startMs: world.startMs === START_IN_1970_MS ? undefined : world.startMs,
    ...world.options.traits,
  };
}

/**
 * Reruns a failing schedule to find which adapter method threw. Returns a prefix for the error message, such as
 * `apply() `, or "".
 */
function* throwerOf(runner: Runner, run: Run): Task<string> {
  const { adapter, thrower } = trackThrowingMethod(runner.world.adapter);
  yield* wait(run(runner.withAdapter(adapter), {}));
  const name = thrower();
  return name === undefined ? "" : `${name}() `;
}

/**
 * Describes a schedule up to the event that hung or crashed its thread. It is not shrunk, because each attempt could
 * hang too. If the rerun does not reach that event, the result's `oracle` is not "CRASH".
 * @param event that event's index, or the number of events for the final exchange
 * @param reason what happened, such as `did not return within 5000 ms`
 */
export function* describeHungSchedule(
  runner: Runner,
  schedule: Int32Array,
  deep: boolean,
  event: number,
  reason: string,
): Task<Counterexample> {
  const { world } = runner;
  const events = eventCount(schedule);
  const before = schedule.slice(0, HEADER + STRIDE * Math.min(event, events));
  const described: ScheduleOutline = {
    events: eventCount(before),
    kindOf: (each) => EVENT_KINDS[schedule[HEADER + each * STRIDE]!]!,
    ending: { finish: schedule[HEAD.finish]!, random: schedule[HEAD.random]!, deep },
  };
  if (world.adapter.application) {
    const {
      steps,
      recorded = [],
      failure,
      values,
    } = yield* traceApplication(runner, (each, hooks) =>
      each.run(schedule, deep, { ...hooks, stopsAt: event, skipsFinish: true }),
    );
    const last = event < events ? recorded.at(-1) : undefined;
    const text = last
      ? `${last.event === "action" ? `${last.name}()` : `a step (${last.event})`} runs`
      : "all replicas sync";
    return {
      oracle: failure?.oracle ?? "CRASH",
      eventsBefore: Math.min(event + 1, events),
      eventsAfter: recorded.length,
      steps: [...steps, { kind: "hang", region: 0, text }],
      failedAt: steps.length,
      region: 0,
      expected: "it returns",
      actual: `the application ${reason}`,
      values,
      recording: { ...recordingOf(runner, described), steps: recorded },
    };
  }
  const run: Run = (each, hooks) => each.run(before, deep, { ...hooks, skipsFinish: true });
  const { steps, failure, values, ...traced } = yield* trace(runner, run, described);
  let { recorded } = traced;
  const at = HEADER + event * STRIDE;
  // Decode the hanging event with `choose`, but do not perform it, so that it can be described safely.
  const isReached =
    failure === undefined &&
    (event >= events || EVENTS[schedule[at]!]!.choose(world, schedule[at + 1]!, schedule[at + 2]!, schedule[at + 3]!));
  const counts = { eventsBefore: Math.min(event + 1, events), eventsAfter: Math.min(event + 1, events) };
  if (!isReached) {
    const oracle = failure?.oracle ?? "";
    return { oracle, ...counts, steps, failedAt: steps.length, region: 0, expected: "", actual: "" };
  }
  let text = "all replicas exchange everything";
  let kind = "exchange";
  if (event < events) {
    const eventKind = described.kindOf(event);
    const isReceived = eventKind === "deliver" || eventKind === "again";
    kind = eventKind;
    if (isReceived) world.action.region = world.mail.to[world.action.message]!;
    if (eventKind === "forward") world.action.region = world.mail.to[world.action.original]!;
    if (eventKind === "send" || eventKind === "forward") world.action.message = world.mail.count;
    world.action.refusal = undefined;
    // Only deliveries and operations can be described without running them, so other events get a generic text.
    text =
      isReceived || eventKind === "operation"
        ? describeEvent(world, isReceived ? "deliver" : eventKind, true)
        : `a step of ${world.regions[world.action.region]!.id} runs (${kind})`;
    recorded = withStep(recorded, world, eventKind);
  }
  const region = event < events ? world.action.region : 0;
  const failedAt = steps.push({ kind, region, text }) - 1;
  return {
    oracle: "CRASH",
    ...counts,
    steps,
    failedAt,
    region,
    expected: "it returns",
    actual: `the adapter ${reason}`,
    values,
    recording: recorded && { ...recordingOf(runner, described), steps: recorded },
  };
}

/**
 * Replays a recorded schedule on an adapter. The result's `oracle` is the name of the failed check, or "" if all checks
 * pass.
 * @throws StaleStep if the adapter lacks something that a step uses
 */
export const replayRecording = (
  adapter: PreparedAdapter,
  recording: Recording,
  options: ReplayOptions = {},
): Awaitable<Counterexample> => runTask(replay(adapter, recording, options));

type ReplayOptions = Pick<WorldOptions, "heartbeat">;

function* replay(adapter: PreparedAdapter, recording: Recording, options: ReplayOptions): Task<Counterexample> {
  refuseUndeclared(adapter, recording);
  const replayed = yield* describeRecording(runnerOf(adapter, recording, options), recording);
  if (replayed.oracle === "") throwIfOperationsAreRefused(recording, replayed);
  return { ...replayed, steps: withAcknowledgements(replayed.steps, adapter.server === true) };
}

/** Replays a recorded schedule, and returns the name of the check that fails, or "" if it passes. */
export const failingOracle = async (
  adapter: PreparedAdapter,
  recording: Recording,
  options: ReplayOptions = {},
): Promise<string> => (await runnerOf(adapter, recording, options).replay(recording))?.oracle ?? "";

function runnerOf(
  adapter: PreparedAdapter,
  { regions, all, encodings, steps, writesLate, sendsInParts, overlaps, undefinedFields }: Recording,
  { heartbeat }: ReplayOptions,
): Runner {
  const maxEvents = Math.max(1, steps.length);
  return new Runner(adapter, {
    regions,
    maxEvents,
    allOracles: all,
    encodings,
    heartbeat,
    traits: { writesLate, sendsInParts, overlaps, undefinedFields },
  });
}

/**
 * @throws StaleStep if a recorded step injects a fault that the CRDT has since declared unsupported, such as message
 * loss
 */
function refuseUndeclared({ survivesOldBackups, network }: PreparedAdapter, { steps }: Recording): void {
  for (const [at, { event }] of steps.entries()) {
    if (event === "restore" && survivesOldBackups === false)
      throw new StaleStep(at, "the type declares survivesOldBackups: false now");
    if (event === "lose" && network?.survivesLoss === false)
      throw new StaleStep(at, "the type declares survivesLoss: false now");
  }
}

/** Operation kinds that a correct CRDT sometimes has to reject, such as a decrement below a counter's bound. */
const MAY_BE_REFUSED: ReadonlySet<string> = new Set(["decrement", "transfer", "claim", "move", "undo", "own"]);

/**
 * Prevents a replay from passing only because the CRDT now rejects every operation of some kind. Rejecting individual
 * operations is fine, since they may be no-ops.
 * @throws StaleStep
 */
function throwIfOperationsAreRefused({ steps }: Recording, replayed: Counterexample): void {
  const accepted = new Set<string>();
  const refusals = new Map<string, StaleStep>();
  for (const [at, step] of steps.entries()) {
    if (step.event !== "operation" || step.refused || MAY_BE_REFUSED.has(step.kind)) continue;
    const refusal = replayed.steps[at]?.refused;
    if (refusal === undefined) accepted.add(step.kind);
    else if (!refusals.has(step.kind)) {
      refusals.set(step.kind, new StaleStep(at, `the type refuses every "${step.kind}" now (${refusal})`));
    }
  }
  for (const [kind, stale] of refusals) if (!accepted.has(kind)) throw stale;
}

interface Trace {
  steps: ConvergeStep[];
  /**
   * The steps to store in the replay file, without no-ops. Undefined if a step has a value that cannot be serialized.
   */
  recorded: RecordedStep[] | undefined;
  failure: Failure | undefined;
  /** The index of the step that failed, or the number of steps if the failure came after the last one. */
  failedAt: number;
  /** Each replica's formatted value at the failure, or at the end of the schedule. */
  values: string[];
  valueAtStart: string | undefined;
}

/** Runs a schedule and writes down every step that it takes, up to its failure. */
function* trace(runner: Runner, run: Run, { events, kindOf }: ScheduleOutline): Task<Trace> {
  const { world } = runner;
  if (world.adapter.application) return yield* traceApplication(runner, run);
  const steps: ConvergeStep[] = [];
  let recorded: RecordedStep[] | undefined = [];
  const note = (event: number, didSomething: boolean) => {
    steps.push(describeStep(world, kindOf(event), didSomething));
    if (didSomething) recorded = withStep(recorded, world, kindOf(event));
  };
  let valueAtStart: string | undefined;
  const final = new FinalSteps(world);
  const failure = yield* wait(
    run(runner, {
      before(event) {
        if (event === 0) valueAtStart = formatReplicaValue(world.regions[0]!.replica);
        if (event === events) final.begin(world.links.cutCount > 0 || steps.some(({ kind }) => kind === "clock"));
      },
      after: note,
      finish: final,
    }),
  );
  // Record the failing step here if it threw, because the `after` hook never ran for it.
  if (failure !== undefined && failure.event < events && steps.length === failure.event) note(failure.event, true);
  const ending = final.stepsFor(failure);
  const failedAt = failure !== undefined && failure.event < events ? failure.event : steps.length + ending.failedAt;
  const values = world.regions.map((region) => formatReplicaValue(region.replica));
  return { steps: [...steps, ...ending.steps], recorded, failure, failedAt, values, valueAtStart };
}

function* traceApplication(runner: Runner, run: Run): Task<Trace> {
  const stepLog = new StepLog();
  const recorded: RecordedStep[] = [];
  const failure = yield* wait(run(runner, { stepLog, recorded }));
  const { isIdle, devices } = runner.lastExecution!;
  const values = devices.all.map(({ view, hasView }) => (hasView ? show(view) : ""));
  return {
    ...stepLog.conclude(failure, isIdle, runner.world.hasServer),
    recorded,
    failure,
    values,
    valueAtStart: stepLog.valueAtStart,
  };
}

/**
 * Appends the current event to the recording. Returns undefined if it or an earlier step has a value that cannot be
 * serialized.
 */
function withStep(recorded: RecordedStep[] | undefined, world: World, kind: EventKind): RecordedStep[] | undefined {
  try {
    recorded?.push(recordStep(world, kind));
    return recorded;
  } catch (error) {
    if (!(error instanceof UnstorableValue)) throw error;
    return undefined;
  }
}

/** The adapter methods that return a replica, which must be wrapped too to see its exceptions. */
const REPLICA_FACTORIES: ReadonlySet<string> = new Set(["create", "load", "fork"]);
/** The adapter's nested objects, whose methods must be wrapped too to see their exceptions. */
const NESTED_OBJECTS: ReadonlySet<string> = new Set(["codec", "hlc"]);

/**
 * Wraps an adapter to track its exceptions. The returned `thrower()` names the first method that threw, such as `apply`
 * or `codec.decode`.
 */
function trackThrowingMethod(watched: PreparedAdapter): { adapter: PreparedAdapter; thrower(): string | undefined } {
  let thrower: string | undefined;
  const watch = <Watched extends object>(object: Watched, prefix = ""): Watched =>
    // Use an empty proxy target, because a Proxy cannot wrap the methods of a frozen target.
    new Proxy({} as Watched, {
      get(_, key) {
        const value: unknown = object[key as keyof Watched];
        const name = String(key);
        if (NESTED_OBJECTS.has(name) && typeof value === "object" && value !== null) return watch(value, `${name}.`);
        if (typeof value !== "function") return value;
        function* call(args: unknown[]): Task<unknown> {
          try {
            const answer = yield* wait(Reflect.apply(value as () => unknown, object, args));
            return REPLICA_FACTORIES.has(name) ? watch(answer as object) : answer;
          } catch (error) {
            thrower ??= `${prefix}${name}`;
            throw error;
          }
        }
        return (...args: unknown[]) => runTask(call(args));
      },
    });
  return { adapter: watch(watched), thrower: () => thrower };
}
