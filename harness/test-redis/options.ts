import { didYouMean } from "../core/config/nearest.ts";
import { parseDurationMs } from "../core/config/units.ts";
import { messageOf } from "../core/errors.ts";
import { refusal } from "./refusal.ts";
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
  let ms = duration;
  try {
    // As a step of a clock it may be longer than a timer can wait: sessions last for weeks.
    if (typeof duration === "string") ms = parseDurationMs(duration, { signed: true });
  } catch (error) {
    throw refusal(`advanceClock: ${messageOf(error)}`);
  }
  if (typeof ms === "number" && ms >= 0) return Math.ceil(ms);
  const given = typeof duration === "number" ? duration : JSON.stringify(duration);
  throw refusal(`advanceClock takes a number of ms from 0 on, or a text such as "10s", not ${given}.`);
}
