import type { CheckedRun, Finding } from "../../contracts/check.ts";
import type { CommandDetail, HistoryEvent, TraceDetail } from "../../contracts/history.ts";
import { oncePerObject } from "../../core/collections.ts";
import { indexRound, type RoundIndex } from "../../history/round-index.ts";
import { isTry, MIN_TOKEN_LENGTH, valuesOf, writeOf } from "./redis-commands.ts";
import { carriedOutNs } from "./trace-times.ts";

/**
 * Which worker sent a command of the trace. Redis names only the connection. A connection belongs to the worker whose token it
 * sent first. If the lock sends no tokens, it belongs to the worker that alone called `acquire` whenever the connection sent a SET NX.
 * Undefined: it is not known, or a script ran the command.
 */
export function senderOfCommand(index: RoundIndex, event: HistoryEvent): number | undefined {
  const connection = connectionOf(event);
  return connection === undefined ? undefined : workersByConnection(index).get(connection);
}

/** The finding, with the worker in each command of its evidence whose sender is known. */
export function withSenders({ armRounds }: CheckedRun, finding: Finding): Finding {
  const evidence = finding.evidence.map((event) => {
    const armRound = armRounds.find(({ arm, round }) => arm === finding.arm && round === event.round);
    const worker = armRound && senderOfCommand(indexRound(armRound), event);
    return worker === undefined ? event : { ...event, detail: { ...event.detail, worker } };
  });
  return { ...finding, evidence };
}

/** Like `senderOfCommand`. A command that a script ran belongs to the connection that called the script. */
export function callerOfCommand(index: RoundIndex, event: HistoryEvent): number | undefined {
  const connection = connectionOf(event) ?? scriptCallers(index).get(event);
  return connection === undefined ? undefined : workersByConnection(index).get(connection);
}

/**
 * The worker for which a command writes a value. This is the worker that sent the value first, because a release may
 * write the value of the next waiter. Any worker may send a short value, such as a number. Then the caller of the
 * command counts.
 */
export function ownerOfWrite(index: RoundIndex, event: HistoryEvent): number | undefined {
  const value = writeOf(event.detail as TraceDetail | undefined)?.value ?? "";
  const first = value.length < MIN_TOKEN_LENGTH ? undefined : firstSenders(index).get(value);
  return first === undefined ? callerOfCommand(index, event) : workersByConnection(index).get(first);
}

/** For each argument of a command, the connection that sent it first. */
const firstSenders = oncePerObject((index: RoundIndex): ReadonlyMap<string, string> => {
  const senders = new Map<string, string>();
  for (const event of index.trace) {
    const connection = connectionOf(event);
    if (connection === undefined) continue;
    for (const value of valuesOf(event.detail as CommandDetail)) {
      if (value.length >= MIN_TOKEN_LENGTH && !senders.has(value)) senders.set(value, connection);
    }
  }
  return senders;
});

/** For each command that a script ran, the connection that had called the script. The call comes first in the trace. */
const scriptCallers = oncePerObject((index: RoundIndex): ReadonlyMap<HistoryEvent, string> => {
  const callers = new Map<HistoryEvent, string>();
  const latest = new Map<unknown, string>();
  for (const event of index.trace) {
    const connection = connectionOf(event);
    const node = event.detail?.node;
    const caller = latest.get(node);
    if (connection !== undefined) latest.set(node, connection);
    else if (event.detail?.client === "lua" && caller !== undefined) callers.set(event, caller);
  }
  return callers;
});

const workersByConnection = oncePerObject((index: RoundIndex): ReadonlyMap<string, number> => {
  const holders = new Map<unknown, number | undefined>();
  for (const { worker, acquires } of index.executions.values()) {
    for (const { end } of acquires) {
      if (end?.token === undefined) continue;
      // Some locks count their tokens for each key. So several workers may have the same one.
      const isShared = holders.has(end.token) && holders.get(end.token) !== worker;
      holders.set(end.token, isShared ? undefined : worker);
    }
  }
  const workers = new Map<string, number>();
  for (const event of index.trace) {
    const connection = connectionOf(event);
    if (connection === undefined || workers.has(connection)) continue;
    const command = event.detail as CommandDetail;
    const worker = holders.get(valuesOf(command).find((value) => holders.has(value)));
    if (worker !== undefined) workers.set(connection, worker);
  }
  return workers.size > 0 ? workers : workersByTime(index);
});

function workersByTime(index: RoundIndex): ReadonlyMap<string, number> {
  const atNs = carriedOutNs(index);
  const calls = [...index.executions.values()]
    .flatMap(({ worker, incarnation, acquires }) =>
      acquires.map(({ invoke, end }) => ({
        process: `${worker}.${incarnation}`,
        fromNs: (invoke ?? end)?.atNs ?? 0,
        toNs: end?.atNs ?? Number.POSITIVE_INFINITY,
      })),
    )
    .sort((a, b) => a.fromNs - b.fromNs);
  const tries = triesOf(index).sort((a, b) => atNs(a.event) - atNs(b.event));
  /** For each connection the processes that can have sent all of its commands. */
  const senders = new Map<string, Set<string>>();
  let underWay: typeof calls = [];
  let next = 0;
  for (const { event, connection } of tries) {
    while (next < calls.length && calls[next]!.fromNs <= atNs(event)) underWay.push(calls[next++]!);
    underWay = underWay.filter(({ toNs }) => toNs >= atNs(event));
    if (underWay.length === 0) continue;
    const waiting = new Set(underWay.map(({ process }) => process));
    const before = senders.get(connection) ?? waiting;
    senders.set(connection, new Set([...before].filter((process) => waiting.has(process))));
  }
  const processes = new Set(calls.map(({ process }) => process)).size;
  return new Map(
    [...assignByElimination(senders, processes)].map(([connection, process]) => [connection, parseInt(process, 10)]),
  );
}

/**
 * The commands that ask for the key. A script may write it without a condition, since it has looked first. Only the first time that a connection
 * writes a value counts: the others renew the key.
 */
function triesOf(index: RoundIndex): { event: HistoryEvent; connection: string }[] {
  const written = new Set<string>();
  return index.trace.flatMap((event) => {
    const direct = connectionOf(event);
    if (direct !== undefined) return isTry(event) ? [{ event, connection: direct }] : [];
    const value = writeOf(event.detail as TraceDetail | undefined)?.value;
    const connection = firstSenders(index).get(value ?? "") ?? scriptCallers(index).get(event);
    if (connection === undefined || value === undefined || written.has(`${connection} ${value}`)) return [];
    written.add(`${connection} ${value}`);
    return [{ event, connection }];
  });
}

/**
 * Finds the process of each connection by elimination. If a server has no more connections than there are processes,
 * each process is assumed to have one. A process with a known connection is then ruled out for the other connections.
 */
function assignByElimination(
  senders: ReadonlyMap<string, Set<string>>,
  processes: number,
): ReadonlyMap<string, string> {
  const known = new Map<string, string>();
  const nodeOf = (connection: string) => connection.split(" ")[0];
  for (let found = true; found; ) {
    found = false;
    for (const [connection, possible] of senders) {
      const others = [...senders.keys()].filter((other) => nodeOf(other) === nodeOf(connection));
      const taken = others.length > processes ? [] : others.map((other) => known.get(other));
      const left = [...possible].filter((process) => !taken.includes(process));
      if (known.has(connection) || left.length !== 1) continue;
      known.set(connection, left[0]!);
      found = true;
    }
  }
  return known;
}

function connectionOf({ op, detail }: HistoryEvent): string | undefined {
  if (op !== "trace" || detail?.kind !== "command" || detail.client === "lua" || detail.client === "fault")
    return undefined;
  return `${detail.node} ${detail.client}`;
}
