import { list } from "@ioredis/commands";
import { VERSION } from "../../harness/simulation/redis/commands/server.ts";
import { COMMAND_GROUPS, COMMANDS } from "../../harness/simulation/redis/commands/table.ts";
import { LACKING_OPTIONS, MODULES, VALKEY_COMMANDS } from "../../harness/simulation/redis/gaps.ts";
import { MOST_INSTRUCTIONS } from "../../harness/simulation/redis/lua-engine.ts";
import { ACTIVE_DIRECTIVES, IDLE_DIRECTIVES } from "../../harness/simulation/redis/settings.ts";
import { code, page, table } from "./markdown.ts";

const names = (words: readonly string[]) => words.toSorted().map(code).join(", ");
const commands = (words: readonly string[]) => names(words.map((word) => word.toUpperCase()));

/** The first pattern that fits names the family of a missing command. */
const FAMILIES: Readonly<Record<string, RegExp>> = {
  "Expiry of hash fields, and other commands of hashes": /^h(?!otkeys)/,
  Geo: /^geo/,
  HyperLogLog: /^pf/,
  Arrays: /^ar/,
  "Vector sets": /^v/,
  Streams: /^x/,
  Others: /./,
};

export function simulatedRedisPage(): string {
  const known = new Set([...COMMANDS.keys()].map((name) => name.split(" ")[0]));
  const missing = [...list, ...VALKEY_COMMANDS].filter((name) => !known.has(name));
  const familyOf = (name: string) => Object.keys(FAMILIES).find((family) => FAMILIES[family]!.test(name));
  return page(
    "The simulated Redis",
    `Virtual time uses a model of Redis, and so does \`testRedis()\` where no real server is installed. The model answers as Redis ${VERSION} ` +
      "does, in RESP 2 and 3. It also has some later commands, such as `DELEX`, `DELIFEQ` and `SET IFEQ`.",
    [
      "## What it lacks",
      "What a current Redis or Valkey has and the model lacks never counts against your code. In virtual time, the run names it as not " +
        "tested. A client of `testRedis()` gets an error that names it.",
      table(
        ["family", "commands"],
        [
          ...Object.keys(FAMILIES).map((family) => [
            family,
            commands(missing.filter((name) => familyOf(name) === family)),
          ]),
          ["Modules", commands(MODULES.map((module) => `${module}.*`))],
        ],
      ),
      table(
        ["command", "options and subcommands that it lacks"],
        Object.entries(LACKING_OPTIONS).map(([name, options]) => [commands([name]), names(options)]),
      ),
      "A script cannot use blocking commands, the library `os`, `redis.set_repl` without the replicas, or integers of more than 32 bits " +
        `in \`struct\`. It has 64 MB of memory and ${MOST_INSTRUCTIONS / 1e6} million instructions.`,
      "## Where it differs",
      [
        "- A script ends before the next command is read, so no script makes the server answer `BUSY`.",
        "- It estimates its memory: 1 MB, and the bytes of the keys and values with a little overhead. Beyond `maxmemory` it evicts by `maxmemory-policy`, or refuses with OOM. It compares all keys, where Redis takes a sample.",
        "- `REPLICAOF` makes it refuse writes. It copies nothing.",
        "- There is one user: `default` without a password, or the one that `testRedis()` is given.",
        "- The order of members and keys, the pages of `SCAN` and random draws are its own, within what Redis documents.",
        "- `MAXLEN ~` trims blocks by their number of entries. Redis also ends a block at 4 KB.",
        "- `FUNCTION RESTORE` takes only what the model has dumped.",
        "- `INFO` and `CLIENT LIST` have few fields.",
        `- \`CONFIG\` knows ${names(Object.keys(ACTIVE_DIRECTIVES))}. These are only stored, and change nothing: ${names(Object.keys(IDLE_DIRECTIVES))}.`,
      ].join("\n"),
      "## What it has",
      table(
        ["group", "commands"],
        Object.entries(COMMAND_GROUPS).map(([group, rows]) => [group, commands(Object.keys(rows))]),
      ),
    ],
  );
}
