const DAY_MS = 86_400_000;
const TIME_UNITS = [
  { name: "years", unitMs: 365 * DAY_MS, fromMs: 730 * DAY_MS },
  { name: "days", unitMs: DAY_MS, fromMs: 2 * DAY_MS },
  { name: "h", unitMs: 3_600_000, fromMs: 7_200_000 },
  { name: "min", unitMs: 60_000, fromMs: 120_000 },
  { name: "s", unitMs: 1_000, fromMs: 1_000 },
  { name: "ms", unitMs: 1, fromMs: 1 },
];

/** A duration in a sentence, with three significant digits: `3 days`, `1.4 s`, `12.3 ms`, `250 µs`. */
export function formatMilliseconds(durationMs: number): string {
  const ms = Math.abs(durationMs);
  const unit = TIME_UNITS.find(({ fromMs }) => ms >= fromMs);
  return unit ? `${trimmed(ms / unit.unitMs)} ${unit.name}` : `${Math.round(ms * 1_000)} µs`;
}

export const formatNanoseconds = (ns: number): string => formatMilliseconds(ns / 1e6);

// Each is created at its first use, because that loads locale data, which most processes never need.
let wholeNumbers: Intl.NumberFormat | undefined;
let pluralRules: Intl.PluralRules | undefined;
let lists: Intl.ListFormat | undefined;

/** Formats a count with a singular or plural noun: `1 job`, `1,200 jobs`. */
export function formatCountWithNoun(count: number, one: string, many = `${one}s`): string {
  wholeNumbers ??= new Intl.NumberFormat("en-US", { maximumFractionDigits: 0 });
  pluralRules ??= new Intl.PluralRules("en-US", { maximumFractionDigits: 0 });
  return `${wholeNumbers.format(count)} ${pluralRules.select(count) === "one" ? one : many}`;
}

/** Joins items into an English list: `a`, `a and b`, `a, b and c`. */
export function joinWithAnd(parts: readonly string[]): string {
  lists ??= new Intl.ListFormat("en-GB");
  return lists.format(parts);
}

function trimmed(value: number): string {
  return value >= 100 ? value.toFixed(0) : String(Number(value.toPrecision(3)));
}

/** Prefixes a noun with its indefinite article: `a flush`, `an eviction`. */
export function withArticle(noun: string): string {
  return `${/^[aeiou]/i.test(noun) ? "an" : "a"} ${noun}`;
}

/** Whether a line of a program's output names an error, as the runtimes of most languages print one. */
export const looksLikeError = (line: string): boolean => /(Error|Exception)\b|fatal|panic/.test(line);

/** Normalizes a key or path: segments that look like ids (with a digit, or over 20 characters) become `*`. */
export const replaceIdsWithWildcards = (text: string): string =>
  text.replace(/[^:/.]*\d[^:/.]*|[^:/.]{21,}/g, "*").slice(0, 80);

/** Quotes for POSIX shells, and only where it is needed. */
export const shellLiteral = (text: string): string =>
  /^[\w@%+=:,./-]+$/.test(text) ? text : `'${text.replaceAll("'", `'\\''`)}'`;
