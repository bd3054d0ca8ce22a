// Runs one job a round trip at a time, and saves each state that a crash could leave behind.

import { setImmediate as nextTurn, setTimeout as sleep } from "node:timers/promises";
import { groupBy } from "../../core/collections.ts";
import { cut } from "../../core/secrets.ts";
import { CRASH_IDS } from "../../program/plan.ts";
import { findLibrary } from "../../program/queues.ts";
import { keyPattern } from "../../redis/commands.ts";
import { BLOCKING } from "../../traffic/join-entries.ts";
import { addJob } from "../jobs/producer.ts";
import { UntestableJob } from "../jobs/source.ts";
import type { Deployment } from "../real/deployment.ts";
import { createCounter, type JobEffect, listChangedData, type Snapshot } from "./snapshot.ts";
import type { CrashTestbed } from "./testbed.ts";

export interface CrashState {
  /** A label for the worker's last database commands before this crash point, for the report. */
  command: string;
  changed: string[];
  snapshot: Snapshot;
  /** The job's side effects so far, such as HTTP calls: before the command that produced this snapshot, and (`effectsAfter`) before the next write. */
  effectsBefore: JobEffect[];
  effectsAfter: JobEffect[];
}

export interface JobRecording {
  /** The data before the job was enqueued, after it was enqueued, and after it had finished. */
  empty: Snapshot;
  queued: Snapshot;
  finished: Snapshot;
  states: CrashState[];
  /** The commands that the job repeated so often that a crash was tested after only some of the repetitions. */
  sampledCommands: string[];
  /** The longest gap between two of the job's commands or side effects, used to tell a finished job from one that is sleeping. */
  longestIdleMs: number;
  library: ReturnType<typeof findLibrary>;
}

const EFFECT_TIMEOUT_MS = 30_000;
/** How long a step waits for its reply. The wait is limited, because a statement may be blocked on a lock that only a later step releases. */
const REPLY_TIMEOUT_MS = 2_000;
/** How long to wait for a worker's output, which can reach Holdfast later than a command that was sent after it. */
const MAX_STDOUT_LAG_MS = 10;
const MAX_CRASH_STATES = 40;
const MAX_SHOWN_COMMANDS = 5;
/** If the same write repeats, a crash is tested after only this many repetitions: more for a loop in the job than for a heartbeat or poll. */
const MAX_SNAPSHOTS_PER_REPEATED_WRITE = { job: 6, background: 1 };

/** Runs one job command by command, and snapshots the data after each write. @throws UntestableJob if the job cannot be run that way */
export async function recordJob(testbed: CrashTestbed): Promise<JobRecording> {
  const { deployment } = testbed;
  const { plan, backgroundWindowMs } = deployment.options;
  const empty = await testbed.takeSnapshot();
  await addJob(deployment, CRASH_IDS.job);
  const queued = await testbed.takeSnapshot();
  if (listChangedData(empty, queued).length === 0)
    throw new UntestableJob("The producer stored nothing in this run's Redis or PostgreSQL.");
  const recorder = new StateRecorder(queued);
  const passCommands = createCommandStepper(deployment);
  const measureIdleMs = testbed.createIdleMeter();
  let [idleMs, longestIdleMs] = [0, 0];
  const hasEffect = () => recorder.latest.effects.length > 0;
  while (idleMs < (hasEffect() ? backgroundWindowMs : Math.max(EFFECT_TIMEOUT_MS, backgroundWindowMs))) {
    idleMs += await measureIdleMs(10);
    const knownEffects = recorder.latest.effects.length;
    const step = await passCommands();
    recorder.noteEffects(step.effects);
    const hasNewState = recorder.noteData(step, await testbed.takeSnapshot());
    const hasNewEffect = recorder.latest.effects.length > knownEffects;
    if (hasNewEffect || hasNewState) [longestIdleMs, idleMs] = [Math.max(longestIdleMs, idleMs), 0];
    if (recorder.states.length + step.effects.length > MAX_CRASH_STATES)
      throw new UntestableJob(`The job has more than ${MAX_CRASH_STATES} steps.`);
    if (plan.work.from === "command" && new Set(recorder.latest.effects.map(({ identity }) => identity)).size > 1)
      throw new UntestableJob("--start adds several jobs; use {id} to add one at a time.");
  }
  if (!hasEffect()) throw new UntestableJob("The job had no effect.");
  const { states, latest: finished, sampledCommands } = recorder;
  numberRepeatedCommands(states);
  const library = findLibrary(states.flatMap(({ snapshot }) => [...snapshot.items.values()].map(({ place }) => place)));
  return { empty, queued, finished, states, longestIdleMs, library, sampledCommands: [...sampledCommands] };
}

interface JobStep {
  /** The side effects that the job had produced before it sent this step's commands. */
  effects: JobEffect[];
  command?: string;
  /** Whether idle workers send the same commands too, as with heartbeats and polls. */
  isBackground?: boolean;
}

/** Returns a function that forwards the workers' next paused commands to the server. A pipeline is one step, because a kill cannot split it. */
function createCommandStepper({ traffic, processes, effects, data }: Deployment): () => Promise<JobStep> {
  const workers = processes.listWorkerNames("any");
  const listCommands = (from: number) =>
    traffic.log.entries.slice(from).flatMap(({ kind, text }) => (kind === "command" ? text : []));
  // Label the job's first step with the worker's blocking read, such as BLPOP. That read was logged before the job existed, and is not logged again when it is resent.
  let blockingReads = listCommands(0)
    .filter((text) => BLOCKING.test(text))
    .slice(-1);
  // Read the job's side effects as soon as a command is paused, because the job may continue without the reply, as with Celery's early acknowledgement.
  let effectsAtArrival = effects.list();
  traffic.gate.onHold = () => {
    effectsAtArrival = processes
      .waitUntilIdle(MAX_STDOUT_LAG_MS)
      .catch(() => {})
      .then(() => nextTurn())
      .then(() => nextTurn())
      .then(() => effects.list());
  };
  return async () => {
    let seen = await effects.list();
    if (!traffic.gate.findNext(workers)) return { effects: seen };
    for (let awaited: unknown; awaited !== effectsAtArrival; ) {
      awaited = effectsAtArrival;
      seen = await effectsAtArrival;
    }
    const before = { effects: seen, entries: traffic.log.entries.length, work: traffic.workCount };
    traffic.gate.open();
    traffic.gate.close(workers);
    for (let ms = 0; ms === 0 || (traffic.hasPendingCommand() && ms < REPLY_TIMEOUT_MS); ms += 1) await sleep(1);
    // Ping Redis to be sure that it has served any blocking read, because such reads are not tracked as pending commands.
    await data.redis.ping();
    const command = describeCommands([...blockingReads, ...listCommands(before.entries)]);
    blockingReads = [];
    return { effects: before.effects, command, isBackground: traffic.workCount === before.work };
  };
}

/** Summarises commands by name and key or table. Values are omitted, because they may be the user's data. */
function nameCommands(texts: readonly string[]): string[] {
  return texts
    .filter((text) => !/^(MULTI|BEGIN|PUBLISH)/.test(text))
    .flatMap((text) => /^\S+( (INTO|FROM|GROUP))?( \S+)?/i.exec(text)?.[0].replace(/[\da-f-]{12,}\S*/, "*") ?? []);
}

const describeCommands = (texts: readonly string[]): string =>
  cut([...new Set(nameCommands(texts))].join(", ").replace(/, EXEC$/, ""), 60);

/** Names the last commands that a worker had sent when its latest effect was observed. Undefined if no effect can be attributed to a worker. */
export function listCommandsUpToEffect({ traffic, effects }: Deployment): string[] | undefined {
  const { entries } = traffic.log;
  const effect = entries.find(({ kind, atMs }) => kind === "life" && atMs === effects.lastMs);
  if (!effect) return undefined;
  const texts = entries
    .slice(0, entries.indexOf(effect))
    .flatMap(({ kind, process, text }) => (kind === "command" && process === effect.process ? text : []));
  const newestFirst = [...new Set(nameCommands(texts).reverse())];
  return newestFirst.length > 0 ? newestFirst.slice(0, MAX_SHOWN_COMMANDS).reverse() : undefined;
}

/** Names a step for the report. Scripts and complex statements are named by the keys and tables that they changed, because their text says little. */
function formatStepLabel(command: string | undefined, changed: readonly string[]): string {
  const verb = command ? /\b(EVAL|COMMIT|WITH|SELECT)\b/i.exec(command)?.[0] : "command";
  if (verb === undefined) return command!;
  return `${verb} (${changed
    .slice(0, 2)
    .map((place) => cut(place, 24))
    .join(", ")}${changed.length > 2 ? ", ..." : ""})`;
}

/** Numbers the job's steps that have the same label in the report, as happens when two Lua scripts change the same keys. */
function numberRepeatedCommands(states: readonly CrashState[]): void {
  for (const same of groupBy(states, ({ command }) => command).values())
    if (same.length > 1)
      for (const [index, state] of same.entries()) state.command = state.command.replace(/^\S+/, `$& #${index + 1}`);
}

class StateRecorder {
  readonly states: CrashState[] = [];
  readonly sampledCommands = new Set<string>();
  latest: Snapshot;
  /** The most recent point at which a crash could be tested. It is not added to `states` if it only repeats an earlier write. */
  private current: CrashState;
  private readonly countChange = createCounter();

  constructor(queued: Snapshot) {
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

  /** Records the data after one step of the job. Returns true if the step changed it in a new way, so that a crash at this point must be tested. */
  noteData({ command, effects, isBackground }: JobStep, snapshot: Snapshot): boolean {
    const changed = listChangedData(this.latest, snapshot);
    const growth = `${snapshot.items.size - this.latest.items.size} ${snapshot.effects.length}`;
    this.latest = snapshot;
    if (changed.length === 0) return false;
    this.current = {
      command: formatStepLabel(command, changed),
      changed,
      snapshot,
      effectsBefore: effects,
      effectsAfter: effects,
    };
    const repeats = this.countChange(`${keyPattern(this.current.command)} ${changed.map(keyPattern)} ${growth}`);
    const isSaved = repeats <= MAX_SNAPSHOTS_PER_REPEATED_WRITE[isBackground ? "background" : "job"];
    if (isSaved) this.states.push(this.current);
    else if (!isBackground) this.sampledCommands.add(this.current.command);
    return isSaved;
  }
}
