import { didYouMean } from "../core/config/nearest.ts";
import { parseDurationMs } from "../core/config/units.ts";
import { messageOf, UsageError } from "../core/errors.ts";
import type { TestRedisOptions } from "./types.ts";

export type Options = {
  [Name in Exclude<keyof TestRedisOptions, "redisBin">]-?: NonNullable<TestRedisOptions[Name]>;
} & {
  redisBin?: string | undefined;
};

/** The values of each option, or their type. A schema library would take longer to load than the server takes to start. */
const ALLOWED: Readonly<Record<keyof TestRedisOptions, readonly string[] | "string" | "number" | "boolean">> = {
  server: ["auto", "real", "simulated"],
  topology: ["single", "replicated", "sentinel", "cluster"],
  redisBin: "string",
  seed: "number",
  clusterWarning: "boolean",
};

export const refusal = (message: string) => new UsageError(`testRedis: ${message}`);

/** @throws UsageError */
export function readOptions(given: unknown): Options {
  if (typeof given !== "object" || given === null || Array.isArray(given)) {
    throw refusal(`its options are an object such as { server: "real" }, not ${JSON.stringify(given)}.`);
  }
  const entries = Object.entries(given).filter(([, value]) => value !== undefined);
  for (const [name, value] of entries) {
    if (!Object.hasOwn(ALLOWED, name)) {
      throw refusal(`there is no option "${name}".${didYouMean(name, Object.keys(ALLOWED))}`);
    }
    const allowed = ALLOWED[name as keyof TestRedisOptions];
    if (typeof allowed === "string" ? typeof value === allowed : allowed.includes(value)) continue;
    const wanted = typeof allowed === "string" ? `a ${allowed}` : `one of ${allowed.join(", ")}`;
    throw refusal(`${name} must be ${wanted}, not ${JSON.stringify(value)}.`);
  }
  const options: Options = {
    server: "auto",
    topology: "single",
    seed: 1,
    clusterWarning: true,
    ...Object.fromEntries(entries),
  };
  if (options.server === "simulated" && options.topology !== "single") {
    throw refusal(`the topology ${options.topology} needs real servers. Leave out server: "simulated".`);
  }
  return options;
}

/** @throws UsageError */
export function readDurationMs(duration: unknown): number {
  if (typeof duration === "number" && duration >= 0) return Math.ceil(duration);
  if (typeof duration !== "string") {
    throw refusal(`advanceClock takes a number of ms from 0 on, or a text such as "10s", not ${duration}.`);
  }
  try {
    return Math.ceil(parseDurationMs(duration));
  } catch (error) {
    throw refusal(`advanceClock: ${messageOf(error)}`);
  }
}
