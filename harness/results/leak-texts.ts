// Words a leak: where it comes from, its rate, and when it reaches a limit.
import { formatMilliseconds } from "../core/words.ts";
import type { CallKind, KeptKeys, Leak, LeakTest } from "./leak-schema.ts";

const GIGABYTE = 1e9;
/** The default of Redis's `maxclients`. */
const MAX_CLIENTS = 10_000;
/** The heap that one takes on Node 26 with an empty callback, measured with `process.memoryUsage`. */
const MIN_HEAP_BYTES = { timers: 200, listeners: 100 } as const;

export const CALLS_OF_KIND: Readonly<Record<CallKind | "mixed", string>> = {
  success: "successful calls",
  throw: "calls whose job threw",
  wait: "calls that waited",
  refusal: "refused calls",
  "long job": "calls with a long job",
  "same name": "calls for one name",
  error: "calls that got an error from Redis",
  reconnect: "calls after a lost connection",
  mixed: "calls of all kinds",
};

const NOUNS: Readonly<Record<Leak["what"], string>> = {
  keys: "keys without a TTL",
  members: "members of one key that never expires",
  scripts: "scripts",
  timers: "timers",
  listeners: "listeners on one emitter",
  subscriptions: "subscriptions",
  connections: "connections",
  files: "open files and sockets",
  threads: "threads",
  heap: "heap",
};

const formatCount = (count: number): string =>
  count.toLocaleString("en-US", count < 100 ? { maximumSignificantDigits: 2 } : { maximumFractionDigits: 0 });

const formatBytes = (bytes: number): string => {
  const [unit, size] = Object.entries({ GB: 1e9, MB: 1e6, kB: 1e3 }).find(([, size]) => bytes >= size) ?? ["B", 1];
  return `${formatCount(bytes / size)} ${unit}`;
};

/** The limit that a leak runs into, as the number of leaked things and a clause with `they`. */
function findLimit({ what, bytes }: Leak): { count: number; clause: string } | undefined {
  if (what === "connections") return { count: MAX_CLIENTS, clause: "they reach Redis's default of 10,000 clients" };
  if (what === "heap") return { count: GIGABYTE, clause: "it grows by 1 GB" };
  if (what === "files") return { count: 1_024, clause: "they reach the usual limit of 1,024 open files" };
  if (what === "timers" || what === "listeners")
    return { count: GIGABYTE / MIN_HEAP_BYTES[what], clause: "they take at least 1 GB of heap" };
  return bytes ? { count: GIGABYTE / bytes, clause: "they take about 1 GB in Redis" } : undefined;
}

/** A long run counts its jobs, each of which may call the lock more than once. */
const unitOf = ({ kind }: Leak): string => (kind ? "call" : "job");

function describeRate(leak: Leak): string {
  const { what, perCall } = leak;
  if (what === "heap") return `${formatBytes(perCall)} per ${unitOf(leak)}`;
  return perCall < 0.75
    ? `one in ${formatCount(1 / perCall)} ${unitOf(leak)}s`
    : `${formatCount(perCall)} per ${unitOf(leak)}`;
}

export const isEvalScriptLeak = ({ what, command }: Leak): boolean => what === "scripts" && command === "EVAL";

export function describeGrowth(leak: Leak): string {
  const { what, kind, calls, grewBy, command, place } = leak;
  const amount = what === "heap" ? `${formatBytes(grewBy)} of heap` : `${formatCount(grewBy)} ${NOUNS[what]}`;
  const made = `${formatCount(calls)} ${kind ? CALLS_OF_KIND[kind] : "jobs of the long run"}`;
  const origin = command ?? place;
  return `${made} left ${amount}, ${describeRate(leak)}${origin ? `, from ${origin}` : ""}.`;
}

export function describeLeak(leak: Leak, callsPerMinute: number): string {
  const limit = findLimit(leak);
  return [
    describeGrowth(leak),
    limit &&
      `At ${formatCount(callsPerMinute)} such ${unitOf(leak)}s a minute, ${limit.clause} in ${formatMilliseconds((60_000 * limit.count) / leak.perCall / callsPerMinute)}.`,
    isEvalScriptLeak(leak) && "Redis evicts such scripts only since 7.4.",
  ]
    .filter(Boolean)
    .join(" ");
}

export const describeScan = ({ command, perCall }: NonNullable<LeakTest["scan"]>): string =>
  `The lock reads all keys of the database with ${command}, ${perCall < 0.75 ? `once in ${formatCount(1 / perCall)} calls` : "in every call"}. That gets slower with each key in Redis, so production will be slower than this run.`;

/** Says what the keys cost that a lock keeps on purpose. */
export function describeKeptKeys({ pattern, perCall, bytes, ttlMs }: KeptKeys, callsPerMinute: number): string {
  const bytesPerMinute = perCall * bytes * callsPerMinute;
  const load = `At ${formatCount(callsPerMinute)} new lock names a minute`;
  return ttlMs === undefined
    ? `${load}, the counters ${pattern} add about ${formatBytes(bytesPerMinute * 1_440)} a day to Redis.`
    : `${load}, the keys ${pattern} take about ${formatBytes((bytesPerMinute * ttlMs) / 60_000)} in Redis. Their TTL is ${formatMilliseconds(ttlMs)}.`;
}
