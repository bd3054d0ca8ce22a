import type { CheckedRun } from "../../../harness/contracts/check.ts";
import type { HistoryEvent, Operation, Phase } from "../../../harness/contracts/history.ts";
import type { LockPlan, PlannedArm } from "../../../harness/contracts/lock-plan.ts";
import { faultNamed } from "../../../harness/faults/registry.ts";
import { judgeLock } from "../../../harness/lock/judge.ts";

/** One line of a hand-written history: time in ms, then what happened. */
export type Line = [atMs: number, op: Operation, phase: Phase, rest?: Partial<HistoryEvent>];

/** The steps of a job execution, with times in ms. An omitted step did not happen. */
export interface ExecutionScript {
  worker: number;
  job?: string;
  key?: string;
  attempt?: number;
  incarnation?: number;
  deliver?: number;
  acquire?: [invoke: number, ok: number, extra?: Partial<HistoryEvent>];
  extend?: [invoke: number, ok: number, extra?: Partial<HistoryEvent>][];
  effect?: [invoke: number, ok?: number];
  ack?: [invoke: number, ok?: number];
  /** The time at which the worker gave up on an `ack` that got no reply. */
  ackUnknown?: number;
  lost?: number;
  release?: [invoke: number, ok?: number];
}

export function planOf(over: Partial<LockPlan> = {}): LockPlan {
  return {
    schema: "harness.plan/1",
    kind: "lock",
    seed: 1,
    topology: "single",
    workers: 3,
    concurrency: 1,
    ttlMs: 1000,
    visibilityMs: 500,
    claimIntervalMs: 100,
    ack: "inside",
    onSkip: "leave",
    fencing: "on",
    queue: { name: "streams", path: "/streams.js" },
    queueOn: "lock",
    job: { name: "webhook", path: "/webhook.js", time: { kind: "constant", ms: 100 } },
    load: { kind: "open", perMinute: 1200, arrivals: "constant", keys: "per-job" },
    roundMs: 10_000,
    arms: [armOf("none", "control"), armOf("set-nx", "lock")],
    rounds: [{ round: 1, order: [0, 1], arrivals: [], faults: [] }],
    proxied: true,
    ...over,
  };
}

export function armOf(name: string, role: PlannedArm["role"]): PlannedArm {
  return { name, role, lock: { name, path: `/${name}.js`, options: {} }, look: true };
}

export const arm = "set-nx";

export function event([atMs, op, phase, rest = {}]: Line, over: Partial<HistoryEvent> = {}): HistoryEvent {
  return { atNs: Math.round(atMs * 1e6), round: 1, arm, op, phase, worker: 0, ...rest, ...over };
}

/** Builds the history events of one job execution. */
export function execution(script: ExecutionScript): HistoryEvent[] {
  const { worker, job = "j1", key = "k1", attempt = 1, incarnation = 1 } = script;
  const id = `${job}/${attempt}@${worker}.${incarnation}`;
  const of = { worker, incarnation, job, key, attempt, execution: id };
  const lines: Line[] = [];
  const step = (op: Operation, [invoke, ok, extra]: [number, number?, Partial<HistoryEvent>?], outcome?: string) => {
    lines.push([invoke, op, "invoke"]);
    if (ok !== undefined) lines.push([ok, op, "ok", { ...(outcome ? { outcome } : {}), ...extra }]);
  };
  if (script.deliver !== undefined) lines.push([script.deliver, "deliver", "ok"]);
  if (script.acquire) step("acquire", script.acquire, "granted");
  for (const extension of script.extend ?? []) step("extend", extension, "extended");
  if (script.effect) step("effect", script.effect, "first");
  if (script.ack) step("ack", script.ack);
  if (script.ackUnknown !== undefined) lines.push([script.ackUnknown, "ack", "info", { outcome: "unknown" }]);
  if (script.lost !== undefined) lines.push([script.lost, "lost", "info"]);
  if (script.release) step("release", script.release, "released");
  return lines.map((line) => event(line, of));
}

/** Builds an event for a fault from the registry, with that fault's effects. */
export function fault(
  atMs: number,
  action: "inject" | "heal" | "observed",
  {
    id = "f1",
    name,
    params = {},
    ...rest
  }: { id?: string; name: string; target: string; params?: Record<string, string | number> } & Record<string, unknown>,
): HistoryEvent {
  const effects = faultNamed(name)?.effects(params);
  return event([atMs, "fault", "info", { detail: { id, name, params, effects, plannedAtMs: atMs, action, ...rest } }]);
}

export function worker(
  atMs: number,
  outcome: string,
  who: { worker: number; incarnation?: number; detail?: Record<string, unknown> },
): HistoryEvent {
  return event([atMs, "worker", "info", { outcome, incarnation: 1, ...who }]);
}

export function arrival(job: string, atMs: number, okMs: number | undefined = atMs): HistoryEvent[] {
  const lines: Line[] = [[atMs, "arrive", "invoke", { job, key: `k-${job}`, detail: { plannedAtNs: atMs * 1e6 } }]];
  if (okMs !== undefined) lines.push([okMs, "arrive", "ok", { job, key: `k-${job}` }]);
  return lines.map((line) => event(line));
}

export function witnessed(atMs: number, id: string, rest: Partial<HistoryEvent> = {}): HistoryEvent {
  const job = id.slice(0, id.indexOf("/"));
  return event([atMs, "witness", "info", { execution: id, job, outcome: "accepted", ...rest }]);
}

export function milestone(atMs: number, outcome: string): HistoryEvent {
  return event([atMs, "round", "info", { outcome }]);
}

/** Attributes a command that contains a grant's token to the worker that got the grant. */
function withSender(one: HistoryEvent, events: readonly HistoryEvent[]): HistoryEvent {
  const { kind, args = [], scriptArgs = [], worker: sender } = (one.detail ?? {}) as Record<string, string[]>;
  const grant =
    kind &&
    !sender &&
    events.findLast(({ op, token = "" }) => op === "acquire" && [...args, ...scriptArgs].includes(token));
  return grant ? { ...one, detail: { ...one.detail, worker: grant.worker } } : one;
}

/** Builds a run with one arm and one round, with its events sorted by time. */
export function runOf(events: readonly HistoryEvent[], plan: Partial<LockPlan> = {}, armName = arm): CheckedRun {
  const ordered = events.map((each) => ({ ...withSender(each, events), arm: armName })).sort((a, b) => a.atNs - b.atNs);
  return { plan: planOf(plan), armRounds: [{ arm: armName, round: 1, events: ordered }] };
}

/**
 * Builds an acquire that is not granted: it is refused, fails, or is indeterminate (phase `info`). Without `end`, it
 * never returns.
 */
export function attempt(
  number: number,
  [invoke, end]: [invoke: number, end?: number],
  { outcome = "refused", job = "j1", key = "k1", attempt: nth = 1, reason = undefined as string | undefined } = {},
): HistoryEvent[] {
  const of = { worker: number, incarnation: 1, job, key, attempt: nth, execution: `${job}/${nth}@${number}.1` };
  const lines: Line[] = [[invoke, "acquire", "invoke"]];
  const detail = reason === undefined ? {} : { detail: { reason } };
  if (end !== undefined)
    lines.push([end, "acquire", outcome === "indeterminate" ? "info" : "fail", { outcome, ...detail }]);
  return lines.map((line) => event(line, of));
}

/** Builds the event in which a worker reports that it is ready, and declares its lock's capabilities. */
export function ready(atMs: number, number: number, capabilities: Record<string, unknown> = {}): HistoryEvent {
  return worker(atMs, "ready", { worker: number, detail: { capabilities } });
}

/** Builds a command as a node's MONITOR reports it. `by` is a client's address, `lua` or `fault`. */
export function command(
  atMs: number,
  text: string,
  {
    node = 1,
    by = "127.0.0.1:5000",
    key = "k1",
    scriptArgs = undefined as readonly string[] | undefined,
    serverMs = atMs,
    db = 0,
    worker: sender = undefined as number | undefined,
  } = {},
): HistoryEvent {
  const [name = "", ...args] = text.split(" ");
  const detail = {
    kind: "command",
    node,
    db,
    serverMs,
    command: name,
    physicalKey: args[0] ?? "",
    args,
    client: by,
    ...(sender ? { worker: sender } : {}),
    ...(scriptArgs ? { scriptArgs } : {}),
  };
  return event([atMs, "trace", "info", { key, detail }]);
}

/**
 * Builds a key's state as read by a node's poller.
 * If `placed` is false, as in older histories, the read has no server time, and may have happened before commands that
 * precede it in the history.
 */
export function polled(
  atMs: number,
  value: string | null,
  pttlMs: number,
  { node = 1, key = "k1", placed = true } = {},
): HistoryEvent {
  const detail = { kind: "state", node, physicalKey: key, value, pttlMs, ...(placed ? { serverMs: atMs } : {}) };
  return event([atMs, "trace", "info", { key, detail }]);
}

/** Builds the event that marks when Holdfast starts to watch a node for the keys that the lock declares. */
export function watching(atMs: number, node = 1, db = 0): HistoryEvent {
  return event([atMs, "trace", "info", { detail: { kind: "watching", node, db, before: "", after: "" } }]);
}

/** Builds a node's keyspace notification. */
export function keyspace(atMs: number, kind: "expired" | "evicted", { node = 1, key = "k1" } = {}): HistoryEvent {
  return event([atMs, "trace", "info", { key, detail: { kind, node, physicalKey: key } }]);
}

/** Builds a gap in the trace: the node was not watched for the `forMs` before `atMs`. */
export function blind(atMs: number, forMs: number, node = 1): HistoryEvent {
  return event([atMs, "trace", "info", { detail: { kind: "gap", node, forNs: forMs * 1e6 } }]);
}

/**
 * Selects one check's findings (violations, warnings and tolerated failures), and the reasons why a property is
 * inconclusive.
 */
export const checkNamed = (name: string, property = name) => ({
  check(run: CheckedRun) {
    const { findings, warnings, limits, checkErrors } = judgeLock(run);
    if (checkErrors[0]) throw new Error(checkErrors[0]);
    return [...findings, ...warnings, ...limits].filter(({ check }) => check === name);
  },
  doubts: (run: CheckedRun) =>
    judgeLock(run).doubts.flatMap((doubt) => (doubt.property === property ? doubt.message : [])),
});

/** Builds the events that inject and heal a fault. Without `toMs`, the fault is instantaneous. */
export function during(name: string, target: string, fromMs: number, toMs?: number, more = {}): HistoryEvent[] {
  const of = { id: `${name}@${fromMs}`, name, target, ...more };
  return toMs === undefined
    ? [fault(fromMs, "inject", { ...of, lasts: false })]
    : [fault(fromMs, "inject", of), fault(toMs, "heal", of)];
}

/** Builds a worker's health sample. If `what` is a number, it is the longest event loop delay in ms. */
export function sample(atMs: number, number: number, what: number | Record<string, unknown>): HistoryEvent {
  const detail = typeof what === "number" ? { loopDelayMaxMs: what } : what;
  return event([atMs, "sample", "info", { worker: number, incarnation: 1, detail }]);
}

/** Builds a command that a worker sends on its own connection, with an exact timestamp. */
export function sent(number: number, atMs: number, text: string, more: Parameters<typeof command>[2] = {}) {
  const one = command(atMs, text, { worker: number, by: `127.0.0.1:${number}`, ...more });
  return { ...one, detail: { ...one.detail, timeErrorNs: 0 } };
}

/** Builds a worker's script call for the key k1, and the commands that the script runs. */
export function script(number: number, atMs: number, argument: string, ...texts: string[]): HistoryEvent[] {
  return [
    sent(number, atMs, `EVALSHA sha 1 k1 ${argument}`),
    ...texts.map((text) => sent(number, atMs, text, { by: "lua", scriptArgs: [argument] })),
  ];
}

/** Returns the events with the outcome of every `op` call overridden by `answer`. */
export function answered(events: readonly HistoryEvent[], op: Operation, answer: Partial<HistoryEvent>) {
  return events.map((one) => (one.op === op && one.phase !== "invoke" ? { ...one, ...answer } : one));
}

export interface HoldScript extends Partial<ExecutionScript> {
  /** When acquire is called, in ms. Default: the time of the grant. */
  asked?: number;
  /** When the servers write the key, in ms. Default: the time of the acquire call. */
  written?: number;
  ttlMs?: number;
  value?: string;
  /** The nodes on which the key is written. */
  nodes?: number[];
  /** If true, the release sends no command, so the key stays in Redis. */
  keeps?: boolean;
  grant?: Partial<HistoryEvent>;
}

/**
 * Builds a correct hold: worker N runs job jN with the lock value tN, from the grant to the release. Calls take no
 * time.
 */
export function hold(number: number, fromMs: number, toMs?: number, more: HoldScript = {}): HistoryEvent[] {
  const { asked = fromMs, written = asked, ttlMs = 1_000, value = `t${number}`, nodes = [1], key = "k1" } = more;
  const onNodes = (atMs: number, text: string) => nodes.map((node) => sent(number, atMs, text, { node, key }));
  return [
    ...execution({
      worker: number,
      job: `j${number}`,
      acquire: [asked, fromMs, more.grant ?? {}],
      ...(toMs !== undefined && { release: [toMs, toMs] }),
      ...more,
    }),
    ...onNodes(written, `SET ${key} ${value} NX PX ${ttlMs}`),
    ...(toMs === undefined || more.keeps ? [] : onNodes(toMs, `DELEX ${key} IFEQ ${value}`)),
  ];
}
