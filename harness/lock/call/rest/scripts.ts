// Upstash accepts a script flag that Redis rejects: https://upstash.com/docs/redis/features/key-locking The flag only
// lets scripts on different keys run in parallel. Each script stays atomic, so Redis can run it without the flag.
import { createHash } from "node:crypto";

const UPSTASH_FLAG = "allow-key-locking";

const sha1 = (script: string): string => createHash("sha1").update(script).digest("hex");

function removeUpstashFlag(script: string): string {
  return script.replace(/^#!lua\b.*\bflags=(\S+).*/, (shebang, list: string) => {
    const flags = list.split(",");
    const others = flags.filter((flag) => flag !== UPSTASH_FLAG);
    if (others.length === flags.length) return shebang;
    return others.length === 0 ? "" : `#!lua flags=${others.join(",")}`;
  });
}

/**
 * Rewrites a command's script for Redis.
 * @param digests maps the SHA1 of each rewritten script to its new SHA1, because clients compute the one for EVALSHA
 * themselves
 */
export function toRedisScriptCommand(command: string[], digests: Map<string, string>): string[] {
  const [name = ""] = command;
  const index = /^script$/i.test(name) ? 2 : 1;
  const given = command[index];
  if (given === undefined || !/^(eval(sha)?(_ro)?|script)$/i.test(name)) return command;
  const script = removeUpstashFlag(given);
  if (script !== given) digests.set(sha1(given), sha1(script));
  return command.with(index, digests.get(given) ?? script);
}
