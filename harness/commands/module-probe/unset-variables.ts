import { PLACEHOLDER_REST_CREDENTIALS } from "../../lock/call/rest/address.ts";
import { DEFAULT_REDIS_VARIABLES } from "../../redis/default-address.ts";

// Detects unset Redis environment variables, without which many applications fall back to an in-memory lock or to no
// lock.

const VALUES: readonly (readonly [RegExp, string])[] = [
  [/^(?!.*(REST|SENTINEL|CLUSTER)).*(REDIS|VALKEY).*_(UR[LI]|DSN|STRING)$/, DEFAULT_REDIS_VARIABLES.REDIS_URL],
  [/^(?!.*(SENTINEL|CLUSTER)).*(REDIS|VALKEY).*_HOST$/, DEFAULT_REDIS_VARIABLES.REDIS_HOST],
  [/(REDIS|UPSTASH|KV)_REST_(API_)?URL$|UPSTASH_URL$/, PLACEHOLDER_REST_CREDENTIALS.url],
  [/(REDIS|UPSTASH|KV)_(REST_(API_)?)?TOKEN$/, PLACEHOLDER_REST_CREDENTIALS.token],
  [/(REDIS|VALKEY)_ENABLED?$|(USE|ENABLE)_(REDIS|VALKEY)$/, "true"],
];

const assignments = new Set<string>();

/** Starts recording the Redis environment variables that the module reads but that are unset. */
export function watchUnsetVariables(): void {
  process.env = new Proxy(process.env, {
    get(env, name) {
      const found: unknown = Reflect.get(env, name);
      const value = found === undefined && VALUES.find(([pattern]) => pattern.test(String(name)))?.[1];
      if (value) assignments.add(`${String(name)}=${value}`);
      // A module that finds no REST URL usually gives up before it reads the token, which it also needs.
      if (value === PLACEHOLDER_REST_CREDENTIALS.url) void process.env[String(name).replace(/URL$/, "TOKEN")];
      return found;
    },
    set: (env, name, value) => Reflect.set(env, name, value),
  });
}

/** Suggests an `export` command for the unset Redis variables that the module read. Undefined if there were none. */
export function suggestMissingRedisVariables(): string | undefined {
  if (assignments.size === 0) return undefined;
  return `It reads Redis settings that are not set. Set them, and run the command again:\n\n  export ${[...assignments].join(" ")}`;
}
