// Runs one job a round trip at a time, and saves each state that a crash could leave behind.

import { redactAndTruncate } from "../../core/secrets.ts";
import { keyPattern } from "../../redis/commands.ts";
import type { TimelineEntry } from "../../results/simulation-schema.ts";
import type { LongLoops } from "../../service/host/long-loops.ts";
import { CRASH_IDS, REDELIVERED_ID } from "../../service/plan.ts";
import { isOfStalledCheck } from "../../service/queues/bull-keys.ts";
import { isBrieflyDelayed, listKnownJobs } from "../../service/queues/known-jobs.ts";
import { findLibrary, hasRole } from "../../service/queues/queues.ts";
import type { CrashTestbed } from "./crash-testbed.ts";
import { listJobChildren } from "./job-children.ts";
import { hasWaitingJob, isLeftJob } from "./job-state.ts";
import { createCounter, type JobEffect, listChangedData, type Snapshot } from "./snapshot.ts";
import { UntestableJob, watchFirstRun } from "./source/first-run.ts";
import { addJob } from "./source/producer.ts";
import { listFollowUpQueues } from "./source/source.ts";
import { createCommandStepper, type JobStep } from "./stepper.ts";

export interface CrashState extends Pick<JobStep, "statement" | "writeKinds" | "isBackground" | "atMs"> {
  /** A label for the worker's last database commands before this crash point, for the report. */
  command: string;
  changed: string[];
  /** How this state came about, if it is not a step of the recorded job. */
  timeline?: TimelineEntry[];
  /** Whether a provider's refusal had ended one of the job's attempts. */
  hasFailedAttempt?: boolean;
  /** Whether the workers kept repeating this write after the job. */
  isPeriodic?: boolean;
  /** Whether the job's first side effect had happened when this write was complete. */
  followsEffect?: boolean;
  snapshot: Snapshot;
  /**
   * The job's side effects so far, such as HTTP calls: before the command that produced this snapshot, and
   * (`effectsAfter`) before the next write.
   */
  effectsBefore: JobEffect[];
  effectsAfter: JobEffect[];
}

export interface JobRecording {
  /** The job's own steps. */
  timeline?: TimelineEntry[] | undefined;
  /** The data before the job was enqueued, after it was enqueued, and after it had finished. */
  empty: Snapshot;
  queued: Snapshot;
  finished: Snapshot;
  states: CrashState[];
  /** The commands that the job repeated so often that a crash was tested after only some of the repetitions. */
  sampledCommands: string[];
  longLoops?: LongLoops;
  /**
   * The longest gap between two of the job's commands or side effects, used to tell a finished job from one that is
   * sleeping.
   */
  longestIdleMs: number;
  /** The longest of those gaps in which no known queue showed a running or waiting job. */
  longestRestMs: number;
  /** How long the job ran between its last write without a side effect and its first side effect. */
  workMs: number;
  /** Whether a worker had a child process that may have run the job. */
  hasChildren: boolean;
  /** The patterns of the keys and tables that only heartbeats write. */
  heartbeatPlaces?: string[];
  library: ReturnType<typeof findLibrary>;
}

/** Added to the gaps that were observed in a job, for timers that fire late. */
export const IDLE_TIMEOUT_MARGIN_MS = 400;
const EFFECT_TIMEOUT_MS = 30_000;
const UNRESTORED_STORE =
  ' It may remember its first run in the server of --allow-port, which Holdfast cannot restore. For this test, keep its "done" marker in Redis.';
/** Each snapshot needs its own run of new workers, so their number is limited. */
const MAX_CRASH_STATES = 40;
/** Crashes between calls leave the same data and share one such run, so calls have a higher limit. */
const MAX_EFFECTS = 500;
/** A write that still repeats this long after the job's last step comes from a timer. */
const PERIODIC_AFTER_IDLE_MS = 500;
/**
 * If the same write repeats, a crash is tested after only this many repetitions: more for a loop in the job than for a
 * heartbeat or poll.
 */
const MAX_SNAPSHOTS_PER_REPEATED_WRITE = { job: 6, background: 1 };

/**
 * Runs one job command by command, and snapshots the data after each write.
 * @throws UntestableJob if the job cannot be run that way
 */
export async function recordJob(testbed: CrashTestbed): Promise<JobRecording> {
  const { deployment } = testbed;
  const { plan, backgroundWindowMs } = deployment.options;
  const empty = await testbed.takeSnapshot();
  // Repeat the job whose effects are known, if there is one. Rows that the user has prepared may exist only for that
  // id.
  const forcedEnd = await addJob(deployment, testbed.job ? REDELIVERED_ID : CRASH_IDS.job);
  const queued = await testbed.takeSnapshot();
  if (listChangedData(empty, queued).length === 0)
    throw new UntestableJob(
      `The producer stored nothing in this run's Redis or PostgreSQL.${forcedEnd ? ` ${forcedEnd}` : ""}`,
    );
  const recorder = new StateRecorder(queued, testbed.hasEffectsInData);
  testbed.queued = queued;
  const requireSuccess = watchFirstRun(deployment, empty.keys);
  await deployment.places.begin();
  const passCommands = createCommandStepper(deployment);
  const measureIdleMs = testbed.createIdleMeter();
  let [idleMs, longestIdleMs] = [0, 0];
  const rests: { idleMs: number; snapshot: Snapshot }[] = [];
  const longLoops = new Map<string, number>();
  let [workMs, hasChildren] = [0, false];
  const hasEffect = () => recorder.latest.effects.length > 0;
  const hasAllEffects = () => hasEffect() && recorder.latest.effects.length >= new Set(testbed.job?.calls).size;
  const awaitsFollowUp = (now: Snapshot) => listKnownJobs(now).some((job) => isBrieflyDelayed(job, now.timeMs));
  // The first run has already watched for work that follows the acknowledgement.
  const endIdleMs = Math.min(backgroundWindowMs, (testbed.job?.idleMs ?? backgroundWindowMs) + IDLE_TIMEOUT_MARGIN_MS);
  const mayHaveEnded = () =>
    hasAllEffects() && !testbed.isRunningJob(recorder.latest) && !awaitsFollowUp(recorder.latest);
  while (idleMs < (mayHaveEnded() ? endIdleMs : Math.max(EFFECT_TIMEOUT_MS, backgroundWindowMs))) {
    idleMs += await measureIdleMs(10);
    const knownEffects = recorder.latest.effects.length;
    const before = recorder.latest;
    if (!testbed.isRunningJob(before)) deployment.waits.offerReadyJobs(before);
    const step = await passCommands();
    // The time in a long loop is no gap in the job.
    if (step.mergedKinds) await measureIdleMs(0);
    for (const kind of step.mergedKinds ?? []) longLoops.set(kind, deployment.traffic.log.counts.get(kind) ?? 0);
    recorder.noteEffects(step.effects);
    const hasNewState = recorder.noteData(
      step,
      await testbed.takeSnapshot(step.files),
      hasEffect() && idleMs > PERIODIC_AFTER_IDLE_MS,
    );
    if (!hasEffect()) {
      workMs = recorder.latest.timeMs - recorder.states.at(-1)!.snapshot.timeMs;
      hasChildren ||= listJobChildren(deployment).length > 0;
    }
    const hasNewEffect = recorder.latest.effects.length > knownEffects;
    if (hasNewEffect || hasNewState) {
      if (!testbed.isRunningJob(before)) rests.push({ idleMs, snapshot: before });
      [longestIdleMs, idleMs] = [Math.max(longestIdleMs, idleMs), 0];
    }
    if (recorder.states.length > MAX_CRASH_STATES) throw describeLargeJob(`${MAX_CRASH_STATES} different writes`);
    if (step.effects.length > MAX_EFFECTS) throw describeLargeJob(`${MAX_EFFECTS} outside calls`);
    if (
      !testbed.job &&
      plan.work.from === "command" &&
      new Set(recorder.latest.effects.map(({ identity }) => identity)).size > 1
    )
      throw new UntestableJob("--start adds several jobs; use {id} to add one at a time.");
  }
  if (!testbed.job) await requireSuccess();
  if (!hasEffect()) throw new UntestableJob(`The job had no effect.${plan.allowedPorts ? UNRESTORED_STORE : ""}`);
  const { states, latest: finished, sampledCommands } = recorder;
  const steps = { queued, finished, states };
  testbed.isPostponed = (job) => job.state === "delayed" && isLeftJob(steps, job);
  const longestRestMs = Math.max(
    0,
    ...rests.flatMap((rest) => (hasWaitingJob(steps, rest.snapshot) ? [] : rest.idleMs)),
  );
  const library = findLibrary(states.flatMap(({ snapshot }) => [...snapshot.items.values()].map(({ place }) => place)));
  // A job that this job enqueues is its own work, even though the library stores it.
  const followUps = await listFollowUpQueues(deployment.data.redis, queued.keys);
  testbed.timeline.followUpQueues = followUps;
  await testbed.timeline.learn(listChangedData(empty, queued), library?.owns);
  return {
    timeline: testbed.timeline.read("worker-1"),
    empty,
    queued,
    finished,
    states,
    longestIdleMs,
    longestRestMs,
    workMs,
    hasChildren,
    library: library && { ...library, owns: (place) => library.owns(place) && !followUps.includes(place) },
    sampledCommands: [...sampledCommands],
    longLoops,
  };
}

const describeLargeJob = (limit: string): UntestableJob =>
  new UntestableJob(
    `The job makes more than ${limit}. Give it fewer items, in its rows or in --data. Three are enough for a loop.`,
  );

/**
 * Names a step for the report. Scripts and complex statements are named by the keys and tables that they changed,
 * because their text says little.
 */
function formatStepLabel(command: string | undefined, changed: readonly string[]): string {
  const verb = command ? /\b(EVAL|COMMIT|WITH|SELECT)\b/i.exec(command)?.[0] : "command";
  if (verb === undefined) return command!;
  const telling = changed.filter((place) => !hasRole("noJobs", place));
  const places = telling.length > 0 ? telling : changed;
  return `${verb} (${places
    .slice(0, 2)
    .map((place) => redactAndTruncate(place, 24))
    .join(", ")}${places.length > 2 ? ", ..." : ""})`;
}

/**
 * Numbers the job's steps that have the same label in the report, as happens when two Lua scripts change the same keys.
 */
export function numberRepeatedCommands(states: readonly CrashState[]): void {
  for (const same of Map.groupBy(states, ({ command }) => command).values())
    if (same.length > 1)
      for (const [index, state] of same.entries()) state.command = state.command.replace(/^\S+/, `$& #${index + 1}`);
}

const identifyWrite = ({ writeKinds, changed }: CrashState): string => `${writeKinds} ${changed.map(keyPattern)}`;

/**
 * The first step that changed what the producer had stored. A library's wake-up signal, such as BullMQ's marker, is not
 * the job.
 */
export function findDequeue({ empty, queued, states, library }: JobRecording): CrashState | undefined {
  const produced = listChangedData(empty, queued).filter(
    (place) => !(library?.owns(place) && hasRole("noJobs", place)),
  );
  return states.find(({ changed }) => changed.some((place) => produced.includes(place)));
}

class StateRecorder {
  readonly states: CrashState[] = [];
  readonly sampledCommands = new Set<string>();
  latest: Snapshot;
  /**
   * The most recent point at which a crash could be tested. It is not added to `states` if it only repeats an earlier
   * write.
   */
  private current: CrashState;
  private readonly countChange = createCounter();
  /** The label of the first step for each command and the data that it changed. Later ones may name other keys. */
  private readonly firstLabels = new Map<string, string>();

  private readonly hasEffectsInData: boolean;

  constructor(queued: Snapshot, hasEffectsInData: boolean) {
    this.hasEffectsInData = hasEffectsInData;
    this.latest = queued;
    this.current = {
      command: "the job is enqueued",
      changed: [],
      snapshot: queued,
      effectsBefore: [],
      effectsAfter: [],
    };
    this.states.push(this.current);
  }

  noteEffects(effects: JobEffect[]): void {
    if (effects.length <= this.current.effectsAfter.length) return;
    this.current.effectsAfter = effects;
    if (!this.states.includes(this.current)) this.states.push(this.current);
  }

  /**
   * Records the data after one step of the job. Returns true if the step changed it in a new way, so that a crash at
   * this point must be tested.
   */
  noteData(
    { command, effects, files: _, mergedKinds, ...step }: JobStep,
    snapshot: Snapshot,
    isAfterJob: boolean,
  ): boolean {
    const { isBackground } = step;
    const changed = listChangedData(this.latest, snapshot);
    const growth = `${snapshot.items.size - this.latest.items.size} ${snapshot.effects.length}`;
    this.latest = snapshot;
    if (changed.every(isOfStalledCheck)) return false;
    this.current = {
      ...step,
      followsEffect: (this.hasEffectsInData ? snapshot.effects : effects).length > 0,
      command: formatStepLabel(command, changed),
      changed,
      snapshot,
      effectsBefore: effects,
      effectsAfter: effects,
    };
    const repeats = this.countChange(`${keyPattern(this.current.command)} ${changed.map(keyPattern)} ${growth}`);
    const write = `${keyPattern(this.current.command)} ${[...new Set(changed.map(keyPattern))]}`;
    // Merged steps differ in how much they add, which does not make them new.
    const isSaved = mergedKinds
      ? !this.firstLabels.has(write)
      : repeats <= MAX_SNAPSHOTS_PER_REPEATED_WRITE[isBackground ? "background" : "job"];
    const firstLabel = this.firstLabels.getOrInsert(write, this.current.command);
    if (isSaved) this.states.push(this.current);
    else if (!isBackground) this.sampledCommands.add(this.current.command);
    if (mergedKinds) this.sampledCommands.add(firstLabel);
    if (!isSaved && isAfterJob)
      for (const state of this.states) state.isPeriodic ||= identifyWrite(state) === identifyWrite(this.current);
    return isSaved;
  }
}
