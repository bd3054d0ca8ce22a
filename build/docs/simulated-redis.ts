import { list } from "@ioredis/commands";
import { VERSION } from "../../harness/simulation/redis/commands/server.ts";
import { COMMANDS } from "../../harness/simulation/redis/commands/table.ts";
import { LACKING_OPTIONS, MODULES, VALKEY_COMMANDS } from "../../harness/simulation/redis/gaps.ts";
import { MAX_INSTRUCTIONS } from "../../harness/simulation/redis/lua-engine.ts";
import { ACTIVE_DIRECTIVES, IDLE_DIRECTIVES } from "../../harness/simulation/redis/settings.ts";
import { MODEL_FAULTS } from "../../harness/test-redis/simulated-server.ts";
import { code, definitions } from "./markdown.ts";

const names = (words: readonly string[]) => words.toSorted().map(code).join(", ");
const commands = (words: readonly string[]) => names(words.map((word) => word.toUpperCase()));

export function simulatedRedisSection(): string {
  const known = new Set([...COMMANDS.keys()].map((name) => name.split(" ")[0]));
  const missing = [...list, ...VALKEY_COMMANDS].filter((name) => !known.has(name));
  return [
    "## Simulated Redis",
    `The Redis model behaves like Redis ${VERSION}, with RESP 2 and 3, Lua, streams, and some newer commands such as \`DELEX\`. ` +
      "An unsupported command makes a virtual run UNKNOWN, and returns an error in `testRedis()`.",
    `Unsupported commands: ${commands([...missing, ...MODULES.map((module) => `${module}.*`)])}.`,
    "Unsupported options and subcommands:",
    definitions(Object.entries(LACKING_OPTIONS).map(([name, options]) => [name.toUpperCase(), names(options)])),
    "Other differences:",
    [
      `- Scripts are limited to 64 MB and ${MAX_INSTRUCTIONS / 1e6} million instructions, and never cause \`BUSY\`.`,
      "- Scripts cannot use blocking commands, `os`, `redis.set_repl` without replicas, or `struct` integers over 32 bits.",
      "- Memory use is estimated, and is 1 MB for an empty server. Eviction considers all keys instead of a sample.",
      "- `REPLICAOF` makes the server read-only, but copies no data.",
      "- The model has only one Redis user. `INFO` and `CLIENT LIST` return fewer fields than in real Redis.",
      "- The order of unordered replies, `SCAN` pages and `MAXLEN ~` trimming may differ from real Redis. `FUNCTION RESTORE` accepts only the model's own dumps.",
      `- \`CONFIG\` supports ${names(Object.keys(ACTIVE_DIRECTIVES))}. \`CONFIG SET\` stores but ignores ${names(Object.keys(IDLE_DIRECTIVES))}.`,
    ].join("\n"),
    `In \`testRedis()\`, the model supports all network faults, and these server faults: ${names(MODEL_FAULTS)}.`,
  ].join("\n\n");
}
