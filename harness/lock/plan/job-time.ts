import type { JobTime } from "../../contracts/lock-plan.ts";
import { maxBy } from "../../core/collections.ts";
import { formatDurationMs, parseDurationMs, UnitError } from "../../core/config/units.ts";
import { parseJson } from "../../core/text-file.ts";

/** A parsed `--job-time` value, before any file of recorded times has been read. */
export type JobTimeOption = Exclude<JobTime, { kind: "recorded" }> | { kind: "recorded"; file: string };

const howTo = "write 3s, 5s-40s, lognormal(p50=650ms, p99=4s, max=3s) or recorded(FILE).";

/** `constant(3s)`, `3s`, `5s-40s`, `lognormal(p50=..., p99=..., max=...)`, `recorded(file)`. Throws `UnitError`. */
export function parseJobTime(text: string): JobTimeOption {
  const [, kind = "", inner = ""] = /^\s*([a-z]+)\s*\((.*)\)\s*$/is.exec(text) ?? [];
  if (kind === "") {
    const [, min, max] = /^\s*([\d.]+\s*[a-zµ]*)\s*(?<!\de)[-–]\s*([\d.].*)$/i.exec(text) ?? [];
    if (min !== undefined && max !== undefined) return uniform(text, parseDurationMs(min.trim()), parseDurationMs(max));
    if (/^[\d.]/.test(text.trim())) return { kind: "constant", ms: parseDurationMs(text) };
    throw new UnitError(`"${text}" is not a valid job time distribution; ${howTo}`);
  }
  if (kind === "constant") return { kind, ms: parseDurationMs(inner) };
  if (kind === "recorded") return { kind, file: recordedFile(inner) };
  if (kind === "lognormal") return lognormal(text, inner);
  throw new UnitError(`"${text}": there is no distribution "${kind}"; ${howTo}`);
}

export function formatJobTime(time: JobTimeOption | JobTime): string {
  if (time.kind === "constant") return `constant(${formatDurationMs(time.ms)})`;
  if (time.kind === "uniform") return `${formatDurationMs(time.minMs)}-${formatDurationMs(time.maxMs)}`;
  if (time.kind === "recorded") {
    return "file" in time ? `recorded(${time.file})` : `recorded(${time.valuesMs.length} values)`;
  }
  const [p50, p99, max] = [time.p50Ms, time.p99Ms, time.maxMs].map((ms) => formatDurationMs(ms));
  return `lognormal(p50=${p50}, p99=${p99}, max=${max})`;
}

export function longestJobMs(time: JobTime): number {
  if (time.kind === "constant") return time.ms;
  return time.kind === "recorded" ? maxBy(time.valuesMs, (ms) => ms) : time.maxMs;
}

/**
 * Recorded job times: one duration a line, or a JSON array of durations. Each needs a unit, because logs have both s
 * and ms.
 */
export function parseRecordedJobTimesMs(contents: string): number[] {
  const text = contents.trim();
  const written = text.startsWith("[")
    ? (parseJson(text) as unknown[]).map((entry) => (typeof entry === "string" ? entry : JSON.stringify(entry)))
    : text
        .split("\n")
        .map((line) => line.trim())
        .filter((line) => line !== "" && !line.startsWith("#"));
  if (written.length === 0) throw new UnitError("it contains no job times.");
  return written.map((duration) => parseDurationMs(duration));
}

function uniform(text: string, minMs: number, maxMs: number): JobTimeOption {
  if (minMs >= maxMs) throw new UnitError(`"${text}": the shorter time must come first, as in 5s-40s.`);
  return { kind: "uniform", minMs, maxMs };
}

function lognormal(text: string, inner: string): JobTimeOption {
  const given = new Map<string, number>();
  for (const piece of inner.split(",")) {
    const [, name = "", value = ""] = /^\s*([a-z0-9]+)\s*=\s*(.+)$/i.exec(piece) ?? [];
    if (!["p50", "p99", "max"].includes(name)) {
      throw new UnitError(`"${piece.trim()}" in "${text}": lognormal takes p50=, p99= and max=.`);
    }
    if (given.has(name)) throw new UnitError(`"${text}": ${name} is given twice.`);
    given.set(name, parseDurationMs(value));
  }
  const p50Ms = given.get("p50");
  const p99Ms = given.get("p99");
  if (p50Ms === undefined || p99Ms === undefined) throw new UnitError(`"${text}": lognormal needs p50= and p99=.`);
  const maxMs = given.get("max") ?? 2 * p99Ms;
  if (!(p50Ms > 0 && p99Ms > p50Ms))
    throw new UnitError(`"${text}": p99 must be greater than p50, and p50 greater than 0.`);
  if (maxMs < p50Ms)
    throw new UnitError(`"${text}": max would cap more than half of the jobs; it must be at least p50.`);
  return { kind: "lognormal", p50Ms, p99Ms, maxMs };
}

function recordedFile(inner: string): string {
  const file = inner.trim().replace(/^(["'])(.*)\1$/, "$2");
  if (file === "") throw new UnitError("recorded() needs a file: recorded(job-times.txt).");
  return file;
}
