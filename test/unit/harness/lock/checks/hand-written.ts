import type { CheckedRun } from "../../../../../harness/contracts/check.ts";
import type { HistoryEvent, Operation, Phase } from "../../../../../harness/contracts/history.ts";
import type { LockPlan, PlannedArm } from "../../../../../harness/contracts/lock-plan.ts";
import { faultNamed } from "../../../../../harness/faults/registry.ts";
import { judgeLock } from "../../../../../harness/lock/judge.ts";

/** One line of a hand-written history: time in ms, then what happened. */
export type Line = [atMs: number, op: Operation, phase: Phase, rest?: Partial<HistoryEvent>];

/** What an execution does, times in ms. Parts that are left out did not happen. */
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
  /** `ack` without an answer, given up at this time. */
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

/** The events of an execution. */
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

/** A fault of the registry, with the effects that it has. */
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

/** A command that names the token of a grant comes from that worker. */
function withSender(one: HistoryEvent, events: readonly HistoryEvent[]): HistoryEvent {
  const { kind, args = [], scriptArgs = [], worker: sender } = (one.detail ?? {}) as Record<string, string[]>;
  const grant =
    kind &&
    !sender &&
    events.findLast(({ op, token = "" }) => op === "acquire" && [...args, ...scriptArgs].includes(token));
  return grant ? { ...one, detail: { ...one.detail, worker: grant.worker } } : one;
}

/** A run of one arm and one round, its events put in order. */
export function runOf(events: readonly HistoryEvent[], plan: Partial<LockPlan> = {}, armName = arm): CheckedRun {
  const ordered = events.map((each) => ({ ...withSender(each, events), arm: armName })).sort((a, b) => a.atNs - b.atNs);
  return { plan: planOf(plan), armRounds: [{ arm: armName, round: 1, events: ordered }] };
}

/** An acquire without a grant: refused, failed, or (as info) indeterminate. Without an end it never came back. */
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

/** The worker is ready, and says what its lock can do. */
export function ready(atMs: number, number: number, capabilities: Record<string, unknown> = {}): HistoryEvent {
  return worker(atMs, "ready", { worker: number, detail: { capabilities } });
}

/** A line of a node's MONITOR. `by`: a client's address, `lua`, or `fault`. */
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

/** What the poller of a node read. Not `placed`, as in older histories: it may have come before earlier commands. */
export function polled(
  atMs: number,
  value: string | null,
  pttlMs: number,
  { node = 1, key = "k1", placed = true } = {},
): HistoryEvent {
  const detail = { kind: "state", node, physicalKey: key, value, pttlMs, ...(placed ? { serverMs: atMs } : {}) };
  return event([atMs, "trace", "info", { key, detail }]);
}

/** From here on the node is watched for the keys that the lock declares. */
export function watching(atMs: number, node = 1, db = 0): HistoryEvent {
  return event([atMs, "trace", "info", { detail: { kind: "watching", node, db, before: "", after: "" } }]);
}

/** A keyspace event of a node. */
export function keyspace(atMs: number, kind: "expired" | "evicted", { node = 1, key = "k1" } = {}): HistoryEvent {
  return event([atMs, "trace", "info", { key, detail: { kind, node, physicalKey: key } }]);
}

/** The node was not watched for so many ms before this. */
export function blind(atMs: number, forMs: number, node = 1): HistoryEvent {
  return event([atMs, "trace", "info", { detail: { kind: "gap", node, forNs: forMs * 1e6 } }]);
}

/** All findings of one check, whether they are violations, warnings or limits, and the doubts about a property. */
export const checkNamed = (name: string, property = name) => ({
  check(run: CheckedRun) {
    const { findings, warnings, limits, checkErrors } = judgeLock(run);
    if (checkErrors[0]) throw new Error(checkErrors[0]);
    return [...findings, ...warnings, ...limits].filter(({ check }) => check === name);
  },
  doubts: (run: CheckedRun) =>
    judgeLock(run).doubts.flatMap((doubt) => (doubt.property === property ? doubt.message : [])),
});

/** A fault from its injection to its healing. Without `toMs` it lasts one instant. */
export function during(name: string, target: string, fromMs: number, toMs?: number, more = {}): HistoryEvent[] {
  const of = { id: `${name}@${fromMs}`, name, target, ...more };
  return toMs === undefined
    ? [fault(fromMs, "inject", { ...of, lasts: false })]
    : [fault(fromMs, "inject", of), fault(toMs, "heal", of)];
}

/** A worker reports on itself. A number is the longest delay of its event loop, ms. */
export function sample(atMs: number, number: number, what: number | Record<string, unknown>): HistoryEvent {
  const detail = typeof what === "number" ? { loopDelayMaxMs: what } : what;
  return event([atMs, "sample", "info", { worker: number, incarnation: 1, detail }]);
}

/** A command of a worker, on its own connection, with an exact time. */
export function sent(number: number, atMs: number, text: string, more: Parameters<typeof command>[2] = {}) {
  const one = command(atMs, text, { worker: number, by: `127.0.0.1:${number}`, ...more });
  return { ...one, detail: { ...one.detail, timeErrorNs: 0 } };
}

/** A script of a worker for k1, and the commands that it calls. */
export function script(number: number, atMs: number, argument: string, ...texts: string[]): HistoryEvent[] {
  return [
    sent(number, atMs, `EVALSHA sha 1 k1 ${argument}`),
    ...texts.map((text) => sent(number, atMs, text, { by: "lua", scriptArgs: [argument] })),
  ];
}

/** The events, with another answer to each call of this kind. */
export function answered(events: readonly HistoryEvent[], op: Operation, answer: Partial<HistoryEvent>) {
  return events.map((one) => (one.op === op && one.phase !== "invoke" ? { ...one, ...answer } : one));
}

export interface HoldScript extends Partial<ExecutionScript> {
  /** When acquire is called. Default: at the grant. */
  asked?: number;
  /** When the servers write the key. Default: at the call. */
  written?: number;
  ttlMs?: number;
  value?: string;
  /** The servers that get the key. */
  nodes?: number[];
  /** True: the release sends no command. */
  keeps?: boolean;
  grant?: Partial<HistoryEvent>;
}

/** Worker N does job jN under a sound lock with the value tN, from the grant to the release. Calls take no time. */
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
