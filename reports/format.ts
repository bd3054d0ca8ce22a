import { endsOf } from "../harness/contracts/fault.ts";
import type { ReporterContext } from "../harness/contracts/reporter.ts";
import { hasEnoughSamples } from "../harness/statistics/quantiles.ts";

export { formatCountWithNoun as plural, joinWithAnd } from "../harness/core/words.ts";

/** Shown in place of a missing figure. */
export const MISSING_VALUE_DASH = "–";

export const interruptedHeadline = "The run was interrupted. The report shows what was recorded until then.";

/** Formats a number with thousands separators and at most `digits` decimals: 1234567 becomes "1,234,567". */
export function formatNumber(value: number | null | undefined, digits = 0): string {
  if (value === null || value === undefined || !Number.isFinite(value)) return MISSING_VALUE_DASH;
  formats[digits] ??= new Intl.NumberFormat("en-US", { maximumFractionDigits: digits });
  return formats[digits].format(value);
}

/**
 * Number formatters, cached by decimal places. Creating one is slow, and a search formats its count after every
 * schedule.
 */
const formats: Intl.NumberFormat[] = [];

/** Formats a value with its unit and about three significant digits: "0.125 ms", "21,000 ops/s". */
export function formatValueWithUnit(value: number | null, unit: string): string {
  if (value === null || !Number.isFinite(value)) return MISSING_VALUE_DASH;
  const size = Math.abs(value);
  const digits = size >= 100 || size === 0 ? 0 : size >= 10 ? 1 : size >= 1 ? 2 : 3;
  return `${formatNumber(value, digits)} ${escapeAndTruncate(unit, 20)}`;
}

/** A latency in ms with two to three significant digits: "0.62 ms", "23.4 ms", "2.03 s". */
export function formatMs(ms: number | null | undefined): string {
  if (ms === null || ms === undefined || !Number.isFinite(ms)) return MISSING_VALUE_DASH;
  if (ms === 0) return "0 ms";
  const size = Math.abs(ms);
  if (size < 0.1) return `${formatNumber(ms * 1000, size < 0.01 ? 1 : 0)} µs`;
  if (size < 10) return `${ms.toFixed(2)} ms`;
  if (size < 100) return `${ms.toFixed(1)} ms`;
  if (size < 1000) return `${ms.toFixed(0)} ms`;
  return formatDuration(ms);
}

const SHARES = { p50Ms: 0.5, p90Ms: 0.9, p99Ms: 0.99, p999Ms: 0.999 } as const;

/** A percentile in ms, or a dash if it has too few samples. */
export function formatPercentile<Key extends keyof typeof SHARES>(
  latency: { count: number } & Record<Key, number | null>,
  percentile: Key,
): string {
  return hasEnoughSamples(latency.count, SHARES[percentile]) ? formatMs(latency[percentile]) : MISSING_VALUE_DASH;
}

/** A span of time in the largest unit that reads well: "15 s", "2.03 s", "1 min 30 s", "72 h". */
export function formatDuration(ms: number | null | undefined): string {
  if (ms === null || ms === undefined || !Number.isFinite(ms)) return MISSING_VALUE_DASH;
  if (Math.abs(ms) < 1000) return ms === 0 ? "0 ms" : formatMs(ms);
  if (Math.abs(ms) < 60_000) return `${trimZeros((ms / 1000).toFixed(2))} s`;
  const totalSeconds = Math.round(ms / 1000);
  const hours = Math.floor(totalSeconds / 3600);
  const minutes = Math.floor((totalSeconds % 3600) / 60);
  const seconds = totalSeconds % 60;
  return [hours > 0 && `${hours} h`, minutes > 0 && `${minutes} min`, seconds > 0 && `${seconds} s`]
    .filter(Boolean)
    .join(" ");
}

/** How long a run took. The length is 0 if the run was killed before it could record it. */
export function formatRunDuration(durationMs: number): string {
  return durationMs === 0 ? "of unknown length" : `${formatDuration(durationMs)} in all`;
}

/** Formats a fraction as a percentage: 0.117 -> "11.7%". Tiny values keep two significant digits: "0.0058%". */
export function formatPercent(share: number | null | undefined): string {
  if (share === null || share === undefined || !Number.isFinite(share)) return MISSING_VALUE_DASH;
  const percent = share * 100;
  if (percent === 0) return "0%";
  if (Math.abs(percent) >= 1) return `${percent === 100 ? "100" : percent.toFixed(1)}%`;
  const digits = Math.min(9, 1 - Math.floor(Math.log10(Math.abs(percent))));
  return `${trimZeros(percent.toFixed(digits))}%`;
}

/** A relative change with its sign: -0.017 -> "−1.7%". From a factor of ten on, as a ratio: "2,600 times", "1/40". */
export function formatChange(ratioMinusOne: number): string {
  const ratio = 1 + ratioMinusOne;
  const rounded = (factor: number) => formatNumber(Number(factor.toPrecision(2)));
  if (ratio >= 10) return `${rounded(ratio)} times`;
  // Comparisons represent zero as a tiny value, which should print as −100% rather than as a fraction.
  if (ratio <= 0.1 && ratio > 1e-6) return `1/${rounded(1 / ratio)}`;
  const percent = Math.abs(ratioMinusOne * 100);
  const text = `${percent >= 99.95 ? formatNumber(percent, 0) : percent.toFixed(1)}%`;
  if (text === "0.0%") return "±0.0%";
  return `${ratioMinusOne < 0 ? "−" : "+"}${text}`;
}

/** A range of relative changes, with both ends in one unit: "−1.7% to +4.0%", or "0.45 to 12 times". */
export function formatChangeRange(low: number, high: number): string {
  const ends = [low, high].map(formatChange);
  if (ends.every((end) => end.endsWith("%"))) return ends.join(" to ");
  const factors = [low, high].map((change) => formatNumber(Number((1 + change).toPrecision(2)), 6));
  return `${factors.join(" to ")} times`;
}

/** 2026-01-31T12:00:05.123Z -> "2026-01-31 12:00:05 UTC". */
export function formatInstant(iso: string): string {
  return iso.replace("T", " ").replace(/(\.\d+)?Z$/, " UTC");
}

/** Formats a fault's targets. One or two are named, and more are counted, as in "3 connections". */
export function formatFaultTargets(target: string): string {
  const targets = target.split(" ").filter((one) => one !== "");
  if (targets.length <= 2) return targets.join(" and ");
  const kinds = new Set(targets.map(endsOf).map(([{ kind }, other]) => (other ? "connections" : `${kind}s`)));
  return kinds.size === 1 ? `${targets.length} ${[...kinds][0]}` : `${targets.length} targets`;
}

function trimZeros(text: string): string {
  return text.includes(".") ? text.replace(/\.?0+$/, "") : text;
}

const entities: Readonly<Record<string, string>> = {
  "&": "&amp;",
  "<": "&lt;",
  ">": "&gt;",
  '"': "&quot;",
  "'": "&#39;",
};

/** Text that came from outside, safe inside HTML elements and quoted attributes. */
export function escapeHtml(text: string): string {
  return text.replace(/[&<>"']/g, (character) => entities[character] ?? character);
}

// C0 and C1 control characters, bidirectional controls, zero-width characters, lone surrogates, the byte order mark.
const invisible =
  // biome-ignore lint/suspicious/noControlCharactersInRegex: they are what is looked for
  /[\u0000-\u001f\u007f-\u009f\u061c\u200b-\u200f\u2028-\u202e\u2060-\u206f\ufeff]|[\ud800-\udbff](?![\udc00-\udfff])|(?<![\ud800-\udbff])[\udc00-\udfff]/g;

/**
 * Escapes control characters, such as terminal escapes, line breaks and right-to-left overrides. Cuts a text that is
 * too long, and adds its length. Use it for every text from outside.
 */
export function escapeAndTruncate(text: string, limit = 200): string {
  const cut = text.length > limit ? `${text.slice(0, limit).replace(/[\ud800-\udbff]$/, "")}…` : text;
  const shown = cut.replace(invisible, (character) => {
    if (character === "\n") return "\\n";
    if (character === "\t") return "\\t";
    return `\\u${character.charCodeAt(0).toString(16).padStart(4, "0")}`;
  });
  return text.length > limit ? `${shown} (${text.length.toLocaleString("en-US")} characters)` : shown;
}

/** Escapes text for a paragraph or a table cell of Markdown, so that it cannot become markup, a mention or a link. */
export function escapeMarkdown(text: string): string {
  return text
    .replace(/[\\`*_[\]|~]/g, (character) => `\\${character}`)
    .replace(/[&<>]/g, (character) => entities[character] ?? character)
    .replace(/[@#]|:(?=\/\/)|(?<=\bwww)\./gi, (character) => `&#${character.charCodeAt(0)};`);
}

/** XML 1.0 text and attribute values: characters that XML cannot hold are made visible. */
export function escapeXml(text: string): string {
  return escapeHtml(text.replace(invisible, (c) => (/[\n\t]/.test(c) ? c : escapeAndTruncate(c))));
}

/** Prevents a line break between a number and its unit or noun: "39.3 ms", "4 cells", "worker 1". */
export function withNoBreakSpaces(text: string): string {
  return text
    .replace(/\b(worker|job|round|node) (?=\d)/gi, "$1\u00a0")
    .replace(/(?<!(?:worker|job|round|node)\u00a0[\d.]*)(\d\)?) (?=[^\s→(])/gi, "$1\u00a0")
    .replace(/ → /g, "\u00a0→\u00a0");
}

/** The path of the run folder. It is relative if the folder is below the working directory. */
export function formatRunFolderPath({ folder, cwd }: Pick<ReporterContext, "folder" | "cwd">): string {
  const base = cwd === undefined || cwd.endsWith("/") ? cwd : `${cwd}/`;
  return base !== undefined && folder.startsWith(base) && folder.length > base.length
    ? folder.slice(base.length)
    : folder;
}

/** Turns a title into a clause by lowercasing its first word, unless that is a name such as Redis. */
export const lowerFirstWord = (title: string): string =>
  title.replace(/^(The|An?|Two|Too|No|Nobody|Jobs|One)\b/, (word) => word.toLowerCase());

/** A figure's name within a sentence. Acronyms, Redis and the names of locks keep their case. */
export const lowerFigureName = (name: string): string =>
  name.includes(": ") ? name : name.replace(/^(?!Redis)[A-Z](?=[a-z])/, (letter) => letter.toLowerCase());
