import { didYouMean } from "../core/config/nearest.ts";
import { parseDurationMs } from "../core/config/units.ts";
import { messageOf } from "../core/errors.ts";
import type { Login } from "../simulation/redis/commands/server.ts";
import { refusal } from "./refusal.ts";
import type { TestRedisOptions } from "./types.ts";

type WithoutDefault = "redisBin" | "username" | "password";

export type Options = {
  [Name in Exclude<keyof TestRedisOptions, WithoutDefault>]-?: NonNullable<TestRedisOptions[Name]>;
} & Pick<TestRedisOptions, WithoutDefault>;

/**
 * The values of each option, or their type. A schema library would take longer to load than the server takes to start.
 */
const ALLOWED: Readonly<Record<keyof TestRedisOptions, readonly string[] | "string" | "number" | "boolean">> = {
  server: ["auto", "real", "simulated"],
  topology: ["single", "replicated", "sentinel", "cluster"],
  redisBin: "string",
  username: "string",
  password: "string",
  tls: "boolean",
  seed: "number",
  clusterWarning: "boolean",
};

/** @throws UsageError */
export function readOptions(given: unknown): Options {
  if (typeof given !== "object" || given === null || Array.isArray(given)) {
    throw refusal(`its options must be an object such as { server: "real" }, not ${JSON.stringify(given)}.`);
  }
  const entries = Object.entries(given).filter(([, value]) => value !== undefined);
  for (const [name, value] of entries) {
    if (!Object.hasOwn(ALLOWED, name)) {
      throw refusal(`there is no option "${name}".${didYouMean(name, Object.keys(ALLOWED))}`);
    }
    const allowed = ALLOWED[name as keyof TestRedisOptions];
    if (typeof allowed === "string" ? typeof value === allowed : allowed.includes(value)) continue;
    const wanted = typeof allowed === "string" ? `a ${allowed}` : `one of ${allowed.join(", ")}`;
    // A password, or the options of TLS with their key, must not be printed.
    const found = name === "password" || name === "tls" ? `of the type ${typeof value}` : JSON.stringify(value);
    throw refusal(`${name} must be ${wanted}, not ${found}.`);
  }
  const options: Options = {
    server: "auto",
    topology: "single",
    tls: false,
    seed: 1,
    clusterWarning: true,
    ...Object.fromEntries(entries),
  };
  if (options.server === "simulated" && options.topology !== "single") {
    throw refusal(`the topology ${options.topology} needs real servers. Remove server: "simulated".`);
  }
  checkLogin(options);
  return options;
}

function checkLogin({ username, password }: Options): void {
  if (password !== undefined && !/^\P{Cc}+$/u.test(password)) {
    throw refusal(
      "the password is empty, or has a control character such as a line break. Choose another password, or remove the option.",
    );
  }
  if (username === undefined) return;
  if (!/^[^\s\p{Cc}"'\\]+$/u.test(username)) {
    throw refusal(`username must be one word without quotes or backslashes, not ${JSON.stringify(username)}.`);
  }
  if (password === undefined) throw refusal(`the user ${username} needs a password. Add the "password" option.`);
}

/** Undefined: clients need not log in. */
export const requiredLogin = ({ username = "default", password }: Options): Login | undefined =>
  password === undefined ? undefined : { username, password };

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
  throw refusal(`advanceClock takes a non-negative number of ms, or a string such as "10s", not ${given}.`);
}
