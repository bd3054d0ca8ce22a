import { fileURLToPath } from "node:url";
import { didYouMean } from "../../core/config/nearest.ts";
import { configFileKey, type OptionSource, type OptionTable } from "../../core/config/option.ts";
import { formatDurationMs } from "../../core/config/units.ts";
import { UsageError } from "../../core/errors.ts";

/** The `RunOptions` keys that configure the API call itself, and are not parsed as command options. */
const aboutTheCall: ReadonlySet<string> = new Set(["config", "cwd", "signal", "onProgress"]);
/** The CLI-only options, which the JavaScript API does not accept. */
const commandLineOnly: ReadonlySet<string> = new Set(["json", "dryRun", "quiet", "color", "printConfig"]);

/**
 * Converts the options of a JavaScript API call to command-line strings, so that the CLI's parsers can validate them.
 */
export function optionSourceFromApiCall(table: OptionTable, given: object, caller: string): OptionSource {
  const texts: Record<string, readonly string[]> = {};
  const options = Object.entries(table).filter(([key]) => !commandLineOnly.has(key));
  const byName = new Map(options.map(([key, option]) => [configFileKey(key, option), { key, option }]));
  for (const [name, value] of Object.entries(given)) {
    if (value === undefined || aboutTheCall.has(name)) continue;
    const found = byName.get(name);
    if (found === undefined) {
      const hint = didYouMean(name, new Set([...byName.keys(), ...aboutTheCall]));
      throw new UsageError(`${caller} has no option "${name}".${hint}`, { code: "UNKNOWN_OPTION" });
    }
    const { key, option } = found;
    const values = option.inFile?.map ? pairsOf(value) : Array.isArray(value) ? value : [value];
    texts[key] = values.map((one) => textOf(one, option.argument === "DURATION", `${caller}: ${name}`));
  }
  return { kind: "code", nameOf: (key) => `${caller}: ${key}`, texts };
}

/** Converts an object-valued option to `key=value` strings: `{ p99: 15 }` becomes `p99=15`. */
const pairsOf = (value: unknown): unknown[] =>
  typeof value === "object" && value !== null ? Object.entries(value).map(([key, one]) => `${key}=${one}`) : [value];

function textOf(value: unknown, isDuration: boolean, name: string): string {
  if (value instanceof URL) {
    if (value.protocol === "file:") return fileURLToPath(value);
    return value.href;
  }
  if (typeof value === "number" && isDuration) return Number.isFinite(value) ? formatDurationMs(value) : String(value);
  if (typeof value === "object" && value !== null) return JSON.stringify(value);
  if (["string", "number", "boolean"].includes(typeof value)) return String(value);
  throw new UsageError(`${name} is ${value === null ? "null" : `a ${typeof value}`}: remove it, or give a value.`, {
    code: "BAD_VALUE",
  });
}
