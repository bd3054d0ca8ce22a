/**
 * Values with units, as users write them. Every parser gives the canonical unit that its name states and throws
 * `UnitError` with a message that names the value and a valid way to write it.
 */
export class UnitError extends Error {}

const milliseconds: Readonly<Record<string, number>> = {
  us: 1e-3,
  µs: 1e-3,
  ms: 1,
  s: 1e3,
  m: 60e3,
  min: 60e3,
  h: 3_600e3,
  d: 86_400e3,
};

const bytes: Readonly<Record<string, number>> = {
  b: 1,
  kb: 1e3,
  mb: 1e6,
  gb: 1e9,
  kib: 1024,
  mib: 1024 ** 2,
  gib: 1024 ** 3,
};

const perMinute: Readonly<Record<string, number>> = { s: 60, sec: 60, min: 1, m: 1, h: 1 / 60 };

/**
 * The longest allowed duration, ms: 6 days. A sum of four durations, such as TTL + 2 x visibility + job time, still
 * fits into a timer (2^31 - 1 ms).
 */
export const MAX_DURATION_MS = 6 * 86_400e3;

/** How far a clock may be moved in either direction, ms: ten years. Programs can still represent such dates. */
const FURTHEST_MS = 3_650 * 86_400e3;

const quantity = /^([+-]?)(\d+(?:\.\d+)?(?:e[+-]?\d+)?|\.\d+)\s*([a-zµ]*)$/iu;

/**
 * Parses a duration such as `250us`, `0.2ms`, `15s` or `72h` into ms. Every number except 0 needs a unit. A sign is
 * allowed only with `signed`.
 */
export function parseDurationMs(text: string, options: { signed?: boolean; maxMs?: number | undefined } = {}): number {
  const { signed, maxMs = MAX_DURATION_MS } = options;
  const ms = readDurationMs(text, options);
  if (!signed && ms > maxMs) {
    throw new UnitError(`"${text}" is too long: the maximum is ${formatDurationMs(maxMs)}.`);
  }
  if (Math.abs(ms) > FURTHEST_MS) {
    throw new UnitError(
      `"${text}" is out of range: the maximum is ${formatDurationMs(FURTHEST_MS)} (ten years) in either direction.`,
    );
  }
  return ms;
}

function readDurationMs(text: string, { signed = false }: { signed?: boolean } = {}): number {
  const [, sign = "", number = "", unit = ""] = quantity.exec(text.trim()) ?? [];
  if (number === "")
    throw new UnitError(`"${text}" is not a valid duration; use a value such as ${signed ? "+60s" : "15s"}.`);
  if (sign !== "" && !signed)
    throw new UnitError(`"${text}": this duration cannot have a sign; write ${number}${unit}.`);
  if (unit === "" && Number(number) !== 0) {
    throw new UnitError(`"${text}" has no unit; write ${sign}${number}s or ${sign}${number}ms.`);
  }
  const factor = unit === "" ? 1 : milliseconds[unit.toLowerCase()];
  if (factor === undefined) {
    throw new UnitError(`"${text}": there is no unit "${unit}"; the units are us, ms, s, min, h and d.`);
  }
  const value = scale(Number(number), factor);
  return sign === "-" && value !== 0 ? -value : value;
}

/** Formats a duration in ms as a short string, such as `90s`, that parses back to the same number. */
export function formatDurationMs(ms: number, { signed = false }: { signed?: boolean } = {}): string {
  const absolute = Math.abs(ms);
  const sign = ms < 0 ? "-" : signed ? "+" : "";
  if (absolute === 0) return `${sign}0s`;
  for (const unit of ["h", "min", "s", "ms", "us"]) {
    const factor = milliseconds[unit] ?? 1;
    const count = unit === "us" ? absolute * 1e3 : absolute / factor;
    // Use hours and minutes only for whole numbers: 90s is easier to read than 1.5min.
    if (count < (unit === "min" ? 2 : 1) || (factor >= 60e3 && !Number.isInteger(count))) continue;
    const text = `${String(count)}${unit}`;
    if (text.length <= 9 && readDurationMs(text) === absolute) return sign + text;
  }
  return `${sign}${String(absolute)}ms`;
}

/** The highest accepted `--rate`, in jobs per minute. That is 100,000 a second, more than one machine can send. */
const HIGHEST_RATE = 6_000_000;

/** Jobs per minute, or `max`: as fast as possible. */
export type Rate = { perMinute: number } | "max";

/** Parses a job rate: `1200` (per minute), `20/s`, `1200/min`, `72000/h` or `max`. */
export function parseRate(text: string): Rate {
  const written = text.trim().toLowerCase();
  if (written === "max") return "max";
  // Reject "1,200" and "1.200", which may contain a thousands separator. Only in a per-second rate is the period taken
  // as a decimal point.
  const [, thousands, rest, per = ""] =
    /^([1-9]\d{0,2})(?:[,' ]|\.(?!\d+\s*\/\s*s))(\d{3})(\s*\/.*)?$/.exec(written) ?? [];
  if (thousands !== undefined) {
    const fraction = String(Number(`${thousands}.${rest}`)).replace(/\.\d{3}$/, "$&0");
    throw new UnitError(`"${text}" is ambiguous; write ${thousands}${rest}${per} or ${fraction}${per}.`);
  }
  const [, number = "", unit = "min"] = /^(\d+(?:\.\d+)?(?:e[+-]?\d+)?)(?:\s*\/\s*([a-z]+))?$/.exec(written) ?? [];
  const factor = perMinute[unit];
  if (number === "" || factor === undefined) {
    throw new UnitError(`"${text}" is not a valid rate; write 1200 (per minute), 20/s, 1200/min or max.`);
  }
  const rate = unit === "h" ? Number(number) / 60 : Number(number) * factor;
  if (rate <= 0) throw new UnitError(`"${text}": the rate must be greater than 0.`);
  if (rate > HIGHEST_RATE) throw new UnitError(`"${text}" is too high: the highest rate is ${HIGHEST_RATE / 60}/s.`);
  return { perMinute: rate };
}

export function formatRate(rate: Rate): string {
  if (rate === "max") return "max";
  return Number.isInteger(rate.perMinute) ? `${rate.perMinute}/min` : `${String(rate.perMinute / 60)}/s`;
}

/** Parses a size such as `512`, `64KB` (decimal units) or `1MiB` (binary units) into bytes. */
export function parseSizeBytes(text: string): number {
  const [, sign = "", number = "", unit = ""] = quantity.exec(text.trim()) ?? [];
  const factor = unit === "" ? 1 : bytes[unit.toLowerCase()];
  if (number === "" || sign !== "" || factor === undefined) {
    throw new UnitError(`"${text}" is not a valid size; use a value such as 512B, 64KB or 1MiB.`);
  }
  return Number(number) * factor;
}

/** Parses a data rate such as `64KB/s` into bytes per second. */
export function parseBytesPerSecond(text: string): number {
  const [, size] = /^(.*)\/\s*s$/i.exec(text.trim()) ?? [];
  if (size === undefined) throw new UnitError(`"${text}" is not a valid data rate; use a value such as 64KB/s.`);
  return parseSizeBytes(size);
}

export function formatSizeBytes(size: number): string {
  for (const [unit, factor] of [
    ["GB", 1e9],
    ["MB", 1e6],
    ["KB", 1e3],
  ] as const) {
    const text = `${String(size / factor)}${unit}`;
    if (size >= factor && text.length <= 8 && parseSizeBytes(text) === size) return text;
  }
  return `${String(size)}B`;
}

export const formatBytesPerSecond = (rate: number): string => `${formatSizeBytes(rate)}/s`;

/** Parses a probability such as `0.3` or `30%` into a number from 0 to 1. */
export function parseProbability(text: string): number {
  const [, number = "", percent = ""] = /^(\d+(?:\.\d+)?(?:e[+-]?\d+)?|\.\d+)\s*(%?)$/i.exec(text.trim()) ?? [];
  const value = Number(number) / (percent === "%" ? 100 : 1);
  if (number === "" || value > 1) {
    throw new UnitError(`"${text}" is not a valid probability; write a number from 0 to 1, such as 0.3, or 30%.`);
  }
  return value;
}

export function parseNumber(text: string): number {
  const value = text.trim() === "" ? Number.NaN : Number(text);
  if (!Number.isFinite(value)) throw new UnitError(`"${text}" is not a number.`);
  return value;
}

export function parseInteger(text: string): number {
  const value = Number(text);
  if (!/^[+-]?\d+$/.test(text.trim())) throw new UnitError(`"${text}" is not a whole number.`);
  if (!Number.isSafeInteger(value))
    throw new UnitError(`"${text}" is not a whole number up to ${Number.MAX_SAFE_INTEGER}.`);
  return value;
}

/** Division by the reciprocal keeps decimal fractions exact where multiplication would not: 250us is 0.25 ms. */
const scale = (value: number, factor: number): number => (factor < 1 ? value / Math.round(1 / factor) : value * factor);
