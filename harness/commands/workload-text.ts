import { isBridged } from "../contracts/module-ref.ts";
import { splitList } from "../core/config/option.ts";
import { parseDurationMs, UnitError } from "../core/config/units.ts";

/** Matches source files in languages for which Holdfast ships no lock adapter (bridge). */
export const OTHER_SOURCE = /\.(go|rs|java|kt|scala|cs|exs?|erl|c|cc|cpp|swift|lua|pl|sh|jar)$/;

export type WorkloadOptions = Readonly<Record<string, string | number | boolean>>;

/**
 * The parsed value of an option such as `--lock`. Examples: `set-nx`, `./my-lock.ts`,
 * `my-lock.ts(retries=3, fast=true)`.
 */
export interface WorkloadText {
  /** The name of a built-in lock, queue, job or CRDT, or the path of a user's module. */
  place: string;
  isFile: boolean;
  options: WorkloadOptions;
}

/**
 * Parses a value such as `my-lock.ts(retries=3)` into a name or path and its options. Throws `UnitError` for options
 * that are not name=value.
 */
export function parseWorkloadText(text: string): WorkloadText {
  const [, place = text, inner] = /^((?:[./].*?|[^=]+?)\.[cm]?[jt]s|[^()]+)\((.*)\)$/s.exec(text.trim()) ?? [];
  return {
    place: place.trim(),
    isFile: looksLikeFile(place.trim()),
    options: inner === undefined ? {} : readOptions(inner),
  };
}

const looksLikeFile = (place: string): boolean =>
  /[/\\]/.test(place) || /\.[cm]?[jt]s$/.test(place) || OTHER_SOURCE.test(place) || isBridged({ path: place });

function readOptions(inner: string): WorkloadOptions {
  const pairs = splitList(inner).map((pair) => {
    const [, key, value] = /^([A-Za-z_$][\w$-]*)\s*=\s*(.*)$/s.exec(pair) ?? [];
    if (key === undefined || value === undefined)
      throw new UnitError(`"${pair}" is not a valid option; write name=value.`);
    return [key, readValue(key, value.trim())] as const;
  });
  const [repeated] = pairs.find(([key], at) => pairs.findIndex(([other]) => other === key) < at) ?? [];
  if (repeated !== undefined) throw new UnitError(`the option ${repeated} is given twice.`);
  return Object.fromEntries(pairs);
}

/** The value of an option. If its name ends with `Ms`, the value can have a unit: `renewEveryMs=2s`. */
function readValue(key: string, text: string): string | number | boolean {
  if (text === "true" || text === "false") return text === "true";
  if (/^-?\d+(\.\d+)?$/.test(text)) return Number(text);
  if (/Ms$/.test(key)) return parseDurationMs(text);
  return text.replace(/^(["'])(.*)\1$/s, "$2");
}
