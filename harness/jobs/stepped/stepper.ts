// Forwards the workers' commands one round trip at a time, and describes them for the report.
import { setImmediate as nextTurn, setTimeout as sleep } from "node:timers/promises";
import { redactAndTruncate } from "../../core/secrets.ts";
import { isReadOnly } from "../../redis/commands.ts";
import type { Deployment } from "../../service/host/deployment.ts";
import { LoopDetector } from "../../service/host/long-loops.ts";
import type { ProxiedCommand } from "../../service/host/traffic.ts";
import { BLOCKING_REDIS_COMMAND } from "../../traffic/join-entries.ts";
import type { JobEffect } from "./snapshot.ts";

/**
 * How long a step waits for its reply. The wait is limited, because a statement may be blocked on a lock that only a
 * later step releases.
 */
const REPLY_TIMEOUT_MS = 2_000;
/** How long to wait for a worker's output, which can reach Holdfast later than a command that was sent after it. */
const MAX_STDOUT_LAG_MS = 10;
const MAX_STATEMENT_LENGTH = 240;
/** A loop that never ends must still reach the time limits of the code that steps it. */
const MAX_MERGED_STEPS = 20_000;

export interface JobStep {
  /** The side effects that the job had produced before it sent this step's commands. */
  effects: JobEffect[];
  /** The files that it had written by then. */
  files?: string[];
  command?: string;
  /** When the step was complete, by the traffic log's clock. */
  atMs?: number;
  /** The commands with their values. A COMMIT comes with the writes of its transaction. */
  statement?: string;
  /** The same commands without their values, by which they are recognized in another run. */
  writeKinds?: string[];
  /** Whether idle workers send the same commands too, as with heartbeats and polls. */
  isBackground?: boolean;
  /** Present if this step is the last of several repetitions of a long loop. Lists the commands of the others. */
  mergedKinds?: string[];
}

/**
 * Notes the job's side effects whenever a packet arrives, because a job may continue without the reply, as with
 * Celery's early acknowledgement. A step consists of the oldest paused packets that no side effect separates.
 */
export function watchArrivals({ traffic: { gate }, processes, effects }: Deployment): {
  selectStep(): Promise<{ lastArrival: number; effects: JobEffect[] }>;
  /** The side effects before the latest paused packet. */
  peekEffects(): Promise<JobEffect[]>;
} {
  const effectsByArrival = new Map<number, Promise<JobEffect[]>>();
  let current = effects.list();
  let { lastArrival } = gate;
  let outputWait: Promise<void> | undefined;
  gate.onArrival = (arrival) => {
    // Packets share a running wait, because one scan of the processes for each heartbeat would starve the proxy.
    outputWait ??= processes
      .waitUntilIdle(MAX_STDOUT_LAG_MS)
      .catch(() => {})
      .then(() => {
        outputWait = undefined;
      });
    const listed = outputWait
      .then(() => nextTurn())
      .then(() => nextTurn())
      .then(() => effects.list());
    effectsByArrival.set(arrival, listed);
  };
  async function selectStep() {
    current = effectsByArrival.get(gate.oldestArrival) ?? current;
    const seen = await current;
    for (const [arrival, listed] of [...effectsByArrival]) {
      if ((await listed).length > seen.length && arrival > gate.oldestArrival) break;
      effectsByArrival.delete(arrival);
      lastArrival = arrival;
    }
    return { lastArrival, effects: seen };
  }
  return { selectStep, peekEffects: () => effectsByArrival.get(gate.lastArrival) ?? effects.list() };
}

/**
 * Returns a function that forwards the workers' next paused commands to the server. A pipeline is one step, because a
 * kill cannot split it. So are the later repetitions of a long loop.
 */
export function createCommandStepper(deployment: Deployment): () => Promise<JobStep> {
  const { traffic, processes, effects, data } = deployment;
  const workers = processes.listWorkerNames("any");
  const listCommands = (from: number) =>
    traffic.log.entries.slice(from).flatMap(({ kind, text }) => (kind === "command" ? text : []));
  // Label the job's first step with the worker's blocking read, such as BLPOP. That read was logged before the job
  // existed, and is not logged again when it is resent.
  let blockingReads = listCommands(0)
    .filter((text) => BLOCKING_REDIS_COMMAND.test(text))
    .slice(-1);
  const { selectStep, peekEffects } = watchArrivals(deployment);
  const loops = new LoopDetector();
  let uncommitted: ProxiedCommand[] = [];

  async function passRoundTrip(): Promise<{ step: JobStep; kinds: string[] }> {
    const seen = await effects.list();
    if (!traffic.gate.findNext(workers)) return { step: { effects: seen }, kinds: [] };
    const step = await selectStep();
    const before = {
      entries: traffic.log.entries.length,
      commands: traffic.log.commands.length,
      work: traffic.workCount,
    };
    const files = deployment.files.listWritten();
    const pausedKinds = traffic.gate.listKinds(step.lastArrival);
    traffic.gate.passUpTo(step.lastArrival);
    for (let ms = 0; ms === 0 || (traffic.hasPendingCommand() && ms < REPLY_TIMEOUT_MS); ms += 1) await sleep(1);
    // Ping Redis to be sure that it has served any blocking read, because such reads are not tracked as pending
    // commands.
    await data.redis.ping();
    const texts = [...blockingReads, ...listCommands(before.entries)];
    blockingReads = [];
    const sent = traffic.log.commands.slice(before.commands);
    const committed = sent.some(({ plainKind }) => /^(COMMIT|END|EXEC)$/.test(plainKind)) ? uncommitted : [];
    uncommitted = traffic.hasOpenTransaction(workers)
      ? [
          ...uncommitted,
          ...sent.filter((one) => one.isInTransaction && mayHaveWritten(one) && !/^SELECT/.test(one.plainKind)),
        ]
      : [];
    const statements = [...committed.flatMap(({ entries }) => entries[0]?.text ?? []), ...texts];
    const writeKinds = listWriteKinds([...committed, ...sent]);
    const unrelated = listUnrelatedCommands(sent, (kind) => traffic.isBackgroundKind(kind));
    // The gate sees only the first command of a pipeline, and the log has no BEGIN.
    const kinds = [...new Set([...pausedKinds, ...sent.map(({ kind }) => kind)])];
    loops.note(kinds, step.effects.length);
    const passed = {
      effects: step.effects,
      files,
      atMs: traffic.nowMs(),
      command: describeCommands(texts.filter((text) => !unrelated.includes(text))),
      statement: redactAndTruncate([...new Set(statements)].join("; "), MAX_STATEMENT_LENGTH),
      writeKinds,
      // A heartbeat can share its step with one of the job's reads.
      isBackground:
        writeKinds.length > 0
          ? writeKinds.every((kind) => traffic.isBackgroundKind(kind))
          : traffic.workCount === before.work,
    };
    return { step: passed, kinds };
  }

  const isOfLoop = (kinds: readonly string[], effectCount?: number) =>
    loops.isRepetition(kinds, effectCount) && !kinds.some((kind) => traffic.isBackgroundKind(kind));

  /** Whether the workers go on with a long loop, without a sleep or a side effect. */
  async function continuesLoop(): Promise<boolean> {
    const hasSent = async () => traffic.gate.findNext(workers) !== undefined;
    if (!(await hasSent())) await processes.waitUntilIdle(REPLY_TIMEOUT_MS, hasSent);
    const { length } = await peekEffects();
    return isOfLoop(traffic.gate.listKinds(), length);
  }

  return async () => {
    const merged = new Set<string>();
    let { step, kinds } = await passRoundTrip();
    for (let steps = 1; steps < MAX_MERGED_STEPS && isOfLoop(kinds) && (await continuesLoop()); steps++) {
      for (const kind of kinds) merged.add(kind);
      ({ step, kinds } = await passRoundTrip());
    }
    return merged.size > 0 ? { ...step, isBackground: false, mergedKinds: [...merged] } : step;
  };
}

const mayHaveWritten = ({ words, rowCount, plainKind }: ProxiedCommand): boolean =>
  !/^(COMMIT|END|EXEC)$/.test(plainKind) && (words ? !isReadOnly(words[0]!) : rowCount !== 0);

export const listWriteKinds = (commands: readonly ProxiedCommand[]): string[] => [
  ...new Set(commands.filter(mayHaveWritten).map(({ kind }) => kind)),
];

/**
 * Lists the heartbeats and polls that share a step with one of the job's writes, so that the step is not named after
 * them.
 */
export function listUnrelatedCommands(
  sent: readonly ProxiedCommand[],
  isBackgroundKind: (kind: string) => boolean,
): string[] {
  if (listWriteKinds(sent).every(isBackgroundKind)) return [];
  const unrelated = sent.filter(({ kind, isInTransaction }) => !isInTransaction && isBackgroundKind(kind));
  return unrelated.flatMap(({ entries }) => entries.map(({ text }) => text));
}

/** Summarises commands by name and key or table. */
function nameCommands(texts: readonly string[]): string[] {
  return texts
    .filter((text) => !/^(MULTI|BEGIN|PUBLISH|P?SUBSCRIBE)/.test(text))
    .flatMap((text) => /^\S+( (INTO|FROM|GROUP))?( \S+)?/i.exec(text)?.[0].replace(/[\da-f-]{12,}\S*/, "*") ?? []);
}

const describeCommands = (texts: readonly string[]): string =>
  redactAndTruncate([...new Set(nameCommands(texts))].join(", ").replace(/, EXEC$/, ""), 60);
