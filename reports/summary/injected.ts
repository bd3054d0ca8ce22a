// The conditions of a lock run in one line: the faults that happened, with their sizes.
import type { FaultRecord, LockResult } from "../../harness/results/lock-schema.ts";
import { escapeAndTruncate, formatDuration, formatNumber, joinWithAnd, plural } from "../format.ts";
import { locksWithoutBaselines } from "./lock.ts";

const MOST_KINDS = 6;

/** Describes the faults that a lock run injected, such as "With 1.5 ms jitter (p99), 2 s Redis pause". */
export function describeInjectedFaults(result: LockResult): string {
  const failovers = Math.max(0, ...result.arms.map(({ failover }) => failover?.downtime.count ?? 0));
  const ofFailovers = result.topology === "redlock" ? "redis-kill" : "redis-failover";
  const described = listInjected(result)
    .toSorted(byDisplayRank)
    .map((fault) =>
      failovers > 0 && fault.name === ofFailovers ? describeFailovers(fault, failovers, result) : describeFault(fault),
    );
  const kinds = Map.groupBy(described, ({ kind, unit }) => `${kind}\n${unit}`);
  const named = [...kinds.values()].map((same) => {
    const { kind, unit, write = writeMs } = same[0]!;
    const sizes = [...new Set(same.flatMap(({ sizeMs }) => sizeMs ?? []))].sort((a, b) => a - b);
    const size = sizes.length > 2 ? `${write(sizes[0]!)} to ${write(sizes.at(-1)!)}` : joinWithAnd(sizes.map(write));
    return [size, kind, unit].filter(Boolean).join(" ");
  });
  const more = named.length > MOST_KINDS ? ` and ${named.length - MOST_KINDS} more` : "";
  return `With ${named.slice(0, MOST_KINDS).join(", ") || "no faults"}${more}`;
}

/** Describes the locks' TTLs, such as "TTL 15 s". Undefined if the result records none. */
export function describeTtl(result: LockResult): string | undefined {
  const ttlsMs = new Set(
    locksWithoutBaselines(result).flatMap(({ givenTtlMs, ttlMs = result.plan.ttlMs }) =>
      givenTtlMs === undefined ? (ttlMs ?? []) : (givenTtlMs ?? []),
    ),
  );
  return ttlsMs.size === 0 ? undefined : `TTL ${joinWithAnd([...ttlsMs].map(writeMs))}`;
}

/** The faults of the default run come first, so that they are always named, and in one order. */
const LEADING = ["latency", "jitter", "redis-pause", "worker-stop", "worker-clock"];
const displayRankOf = ({ name }: FaultRecord): number =>
  LEADING.includes(name) ? LEADING.indexOf(name) : LEADING.length;
const byDisplayRank = (a: FaultRecord, b: FaultRecord): number => displayRankOf(a) - displayRankOf(b);

/**
 * Lists the faults that Holdfast injected. It excludes failovers that Redis Sentinel started by itself, although they
 * are recorded as faults.
 */
const listInjected = ({ faults }: LockResult): FaultRecord[] =>
  faults.filter(({ name, injectedAtMs }) => injectedAtMs !== null && name !== "failover");

/** A fault's planned duration, or else its measured one, rounded to hide the timing error. */
export function lengthOfFaultMs({ plannedForMs, injectedAtMs, healedAtMs }: FaultRecord): number | undefined {
  if (plannedForMs !== undefined || injectedAtMs === null || healedAtMs === null) return plannedForMs;
  return Number((healedAtMs - injectedAtMs).toPrecision(2));
}

interface DescribedFault {
  kind: string;
  sizeMs: number | undefined;
  /** A suffix after the fault's name, such as "(p99)". */
  unit?: string;
  write?(ms: number): string;
}

const pauseNames = new Map([
  ["redis-pause", "Redis pause"],
  ["worker-stop", "worker pause"],
]);

export const isPauseFault = ({ name }: FaultRecord): boolean => pauseNames.has(name);

function describeFailovers({ name, target }: FaultRecord, count: number, result: LockResult): DescribedFault {
  const ofServers = `${plural(count, "loss", "losses")} of ${plural(target.split(" ").length, "server")}`;
  if (name === "redis-kill") return { kind: ofServers, sizeMs: undefined };
  return { kind: plural(count, "failover"), sizeMs: undefined, unit: `(${listFailoverConditions(result).join(", ")})` };
}

/** What a failover's cost depends on. Results of earlier releases record no detection time. */
function listFailoverConditions(result: LockResult): string[] {
  const all = listInjected(result).flatMap(({ name, params }) => (name === "redis-failover" ? [params] : []));
  const write = (valuesMs: number[], label: string) =>
    valuesMs.length === 0 ? [] : `${joinWithAnd([...new Set(valuesMs)].map(writeMs))} ${label}`;
  const detectionsMs = result.arms.flatMap(({ failover }) => failover?.detectMs ?? []);
  const lagsMs = all.map(({ lag = 0 }) => Number(lag));
  const vanished = all.some(({ primary }) => primary === "vanished") ? "vanished host" : [];
  return [vanished, write(detectionsMs, "detection"), write(lagsMs, "lag")].flat();
}

function describeFault(fault: FaultRecord): DescribedFault {
  const { name, params } = fault;
  const { base, p99, jitter, offset } = params;
  if (name === "latency" || name === "jitter") {
    if (typeof p99 === "number") return { kind: "jitter", sizeMs: p99, unit: "(p99)" };
    const unit = typeof jitter === "number" && jitter > 0 ? `with ${writeMs(jitter)} jitter` : "";
    return { kind: "delay", sizeMs: typeof base === "number" ? base : undefined, unit };
  }
  if (typeof offset === "number" && (name === "worker-clock" || name === "redis-clock"))
    return {
      kind: name === "worker-clock" ? "clock offset" : "Redis clock offset",
      sizeMs: offset,
      write: writeOffset,
    };
  const sizeMs = lengthOfFaultMs(fault);
  return { kind: pauseNames.get(name) ?? escapeAndTruncate(name, 40), sizeMs };
}

const writeMs = (ms: number): string => (ms < 1_000 ? `${formatNumber(ms, 3)} ms` : formatDuration(ms));

const writeOffset = (ms: number): string => `${ms < 0 ? "−" : "+"}${writeMs(Math.abs(ms))}`;
