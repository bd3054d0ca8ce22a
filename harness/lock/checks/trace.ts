import type { CommandDetail } from "../../contracts/history.ts";
import { memoizePerObject } from "../../core/collections.ts";
import { createOverlapLookup, type TimeSpan } from "../../history/fault-windows.ts";
import { fieldsWithTtl, keyChangeOf } from "../../history/key-changes.ts";
import { findWorkerIncarnation, type JobExecution, type RoundIndex } from "../../history/round-index.ts";
import {
  type CommandEvent,
  containsWord,
  isCommandEvent,
  isDirectClientCommand,
  listNonKeyArguments,
  type TraceEvent,
} from "../../history/trace-events.ts";
import { amendTraceEvent, executedAtNs, traceTimeErrorNs } from "../../history/trace-times.ts";

/**
 * Returns the Redis commands of a round, each attributed to the worker that sent it. Events on a lock's Redis key get
 * the lock's name in `key`.
 */
export const annotateCommandTrace = memoizePerObject((index: RoundIndex): readonly TraceEvent[] =>
  withNames(index, withFieldsAsKeys(index, withSenders(index, index.trace as readonly TraceEvent[]))),
);

/** The time span of one acquire call. */
export interface AcquireSpan extends TimeSpan {
  execution: JobExecution;
  name: string;
}

/** Finds the calls of acquire that were under way at some time in a span. */
export const acquiresDuring = memoizePerObject((index: RoundIndex): ((span: TimeSpan) => AcquireSpan[]) => {
  const calls = [...index.executions.values()].flatMap((execution) =>
    execution.acquires.flatMap(({ invoke, end }): AcquireSpan[] => {
      if (!invoke || execution.key === undefined) return [];
      const gone = findWorkerIncarnation(index, execution)?.ended;
      const endNs = (end ?? gone ?? index.armRound.events.at(-1)!).atNs;
      return [{ execution, name: execution.key, startNs: invoke.atNs, endNs }];
    }),
  );
  return createOverlapLookup(calls);
});

/**
 * The acquire calls that may have sent a traced command. Its timestamp may be up to `errorNs` late, but is never early.
 */
function mayHaveSent(index: RoundIndex, event: CommandEvent, errorNs = traceTimeErrorNs(index)): AcquireSpan[] {
  const atNs = executedAtNs(index)(event);
  const { worker } = event.detail;
  return acquiresDuring(index)({ startNs: atNs - errorNs, endNs: atNs }).filter(
    ({ execution }) => (worker ?? execution.worker) === execution.worker,
  );
}

/** The calls of acquire that most likely sent a command. */
function acquiresAt(index: RoundIndex, event: CommandEvent): AcquireSpan[] {
  const exact = mayHaveSent(index, event, 0);
  return exact.length > 0 ? exact : mayHaveSent(index, event);
}

/**
 * Learns the keys of a lock from the commands of its calls. A key that contains the name of a lock belongs to it. If no
 * key does, as when the name is hashed, a key belongs to the lock whose acquire wrote it. The keys that `redisKeys`
 * declares have their name already.
 */
function withNames(index: RoundIndex, trace: readonly TraceEvent[]): readonly TraceEvent[] {
  if (trace.some(({ key }) => key !== undefined)) return trace;
  const containing = new Map<string, string>();
  const writtenFor = new Map<string, Set<string>>();
  const askedFor = new Map<TraceEvent, string>();
  for (const event of trace) {
    if (!isCommandEvent(event) || event.detail.client === "fault" || containing.has(event.detail.physicalKey)) continue;
    const { physicalKey } = event.detail;
    const names = [...new Set(acquiresAt(index, event).map(({ name }) => name))];
    // Trace timestamps can be late, so also consider acquire calls that ended just before this command.
    const possible = mayHaveSent(index, event).map(({ name }) => name);
    const [contained] = possible.filter((name) => containsWord(physicalKey, name)).sort((a, b) => b.length - a.length);
    if (contained !== undefined) containing.set(physicalKey, contained);
    if (containing.size > 0 || names.length !== 1) continue;
    askedFor.set(event, names[0]!);
    const change = keyChangeOf(event.detail);
    if (change.kind === "unknown" || (change.kind === "write" && change.onlyIf !== "present"))
      writtenFor.set(physicalKey, (writtenFor.get(physicalKey) ?? new Set()).add(names[0]!));
  }
  return trace.map((event) => {
    const physicalKey = "physicalKey" in event.detail ? event.detail.physicalKey : "";
    const [first, second] = writtenFor.get(physicalKey) ?? [];
    const key = containing.size > 0 ? containing.get(physicalKey) : second === undefined ? first : askedFor.get(event);
    return key === undefined ? event : amendTraceEvent(event, { key });
  });
}

/** One hash may have a field with its own TTL for each lock. Such a field behaves like a key, so it counts as one. */
function withFieldsAsKeys(index: RoundIndex, trace: readonly TraceEvent[]): readonly TraceEvent[] {
  const lockFields = new Set<string>();
  for (const event of trace) {
    if (!isCommandEvent(event) || !event.detail.command.startsWith("H")) continue;
    for (const field of fieldsWithTtl(keyChangeOf(event.detail)) ?? [])
      if (mayHaveSent(index, event).some(({ name }) => containsWord(field, name))) lockFields.add(field);
  }
  if (lockFields.size === 0) return trace;
  return trace.map((event) => {
    if (!isCommandEvent(event)) return event;
    const { detail } = event;
    const field = detail.args.find((word) => lockFields.has(word));
    return field
      ? amendTraceEvent(event, { detail: { ...detail, physicalKey: `${detail.physicalKey} ${field}` } })
      : event;
  });
}

const connectionOf = ({ detail }: { detail: { node: number; client: string } }): string =>
  `${detail.node} ${detail.client}`;

/**
 * Attributes each traced Redis command to the worker that was using its client address at that time. Some stored
 * histories, and runs without the built-in proxy record no addresses, so their senders are inferred.
 */
function withSenders(index: RoundIndex, trace: readonly TraceEvent[]): readonly TraceEvent[] {
  const owners = new Map(
    trace.flatMap(({ detail }) => (detail.kind === "owners" ? [[connectionOf({ detail }), detail.owners]] : [])),
  );
  const isIncomplete = trace.some((event) => isDirectClientCommand(event) && event.detail.worker === undefined);
  if (owners.size === 0 && !isIncomplete) return trace;
  const inferred = isIncomplete ? inferSenders(index, trace) : undefined;
  const timeOf = executedAtNs(index);
  const callers = new Map<number, Pick<CommandDetail, "worker" | "connectedNs">>();
  return trace.map((event) => {
    if (!isCommandEvent(event) || event.detail.client === "fault") return event;
    const { node, client, worker: recorded } = event.detail;
    if (client !== "lua") {
      const owner = owners.get(connectionOf(event))?.findLast(({ sinceNs }) => sinceNs <= timeOf(event) + ROUNDING_NS);
      const worker = owner?.worker ?? recorded ?? inferred?.get(connectionOf(event));
      callers.set(node, { worker, connectedNs: owner?.sinceNs ?? event.detail.connectedNs });
    }
    const { worker = recorded, connectedNs } = callers.get(node) ?? {};
    const isKnown = worker === recorded && connectedNs === event.detail.connectedNs;
    return isKnown ? event : amendTraceEvent(event, { detail: { ...event.detail, worker, connectedNs } });
  });
}

/** The tolerance for Redis's rounded timestamps, which can put a command before the opening of its own connection. */
const ROUNDING_NS = 1e6;

/**
 * Infers each connection's worker from its other commands, from the tokens that it sent, or from which worker alone was
 * acquiring at each attempt.
 */
function inferSenders(index: RoundIndex, trace: readonly TraceEvent[]): ReadonlyMap<string, number | undefined> {
  const grants = index.armRound.events.filter(({ op, phase }) => op === "acquire" && phase === "ok");
  const byToken = Map.groupBy(grants, ({ token = "" }) => token);
  const senders = new Map<string, number | undefined>();
  for (const [connection, sent] of Map.groupBy(trace.filter(isDirectClientCommand), connectionOf)) {
    const recorded = sent.find(({ detail }) => detail.worker !== undefined)?.detail.worker;
    const holders = () =>
      sent.flatMap(({ detail }) => listNonKeyArguments(detail).flatMap((word) => byToken.get(word) ?? []));
    senders.set(connection, recorded ?? theOnly(holders().map(({ worker }) => worker)) ?? onlyAsker(index, sent));
  }
  return senders;
}

function onlyAsker(index: RoundIndex, sent: readonly CommandEvent[]): number | undefined {
  const isTry = ({ detail }: CommandEvent) =>
    detail.command === "SETNX" || detail.args.some((word) => /^nx$/i.test(word));
  const [first = [], ...others] = (sent.some(isTry) ? sent.filter(isTry) : sent.slice(0, 1))
    .map((event) => acquiresAt(index, event).filter(({ name }) => (event.key ?? name) === name))
    .filter(({ length }) => length > 0)
    .map((calls) => calls.map(({ execution }) => execution.worker));
  return theOnly(first.filter((worker) => others.every((workers) => workers.includes(worker))));
}

const theOnly = (workers: readonly number[]): number | undefined =>
  new Set(workers).size === 1 ? workers[0] : undefined;
