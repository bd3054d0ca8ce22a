import { exists, getKeyIndexes } from "@ioredis/commands";
import { globMatcher } from "../../../redis/glob.ts";
import { MapReply, type Reply } from "../../../redis/resp.ts";
import { NotSimulatedError } from "../gaps.ts";
import { cloneValue, NEVER } from "../keyspace.ts";
import { currentName, DIRECTIVES, normalValue } from "../settings.ts";
import { fail, failSyntax, pairsOf, parseChoice, parseInteger, parseOptions } from "./command.ts";
import { okCommand } from "./connection.ts";
import {
  describeLoading,
  describeMaxmemory,
  formatInfo,
  parseDatabase,
  SERVER_INFO,
  type Server,
  type ServerCall,
  type ServerCommand,
  Statistics,
} from "./server.ts";

const flushing = (databases: (call: ServerCall) => Server["databases"]) =>
  okCommand(-1, (call) => {
    if (call.args.length > 2) failSyntax();
    parseChoice(call.args[1] ?? "SYNC", "SYNC", "ASYNC");
    for (const database of databases(call)) database.clear();
  });

/** REPLICAOF makes the simulated server refuse writes, like a replica whose link is down. No data is replicated. */
const replicaOf = okCommand(3, ({ args: [, host, port], server }) => {
  server.follow(/^no one$/i.test(`${host} ${port}`) ? undefined : [host!, parseInteger(port, "Invalid master port")]);
});

/**
 * Returns the address of the server's primary. During the fault `redis-read-only`, it returns a dummy address, because
 * that fault makes a real server a replica of the same address.
 */
const findPrimary = (server: Server): Server["primary"] =>
  server.hasTrouble("redis-read-only") ? ["127.0.0.1", 9] : server.primary;

export const administrationCommands: Record<string, ServerCommand> = {
  flushdb: flushing(({ db }) => [db]),
  flushall: flushing(({ server }) => server.databases),
  swapdb: okCommand(3, ({ args, server: { databases } }) =>
    databases[parseDatabase(args[1], "invalid first DB index")]!.swap(
      databases[parseDatabase(args[2], "invalid second DB index")]!,
    ),
  ),
  copy: { arity: -3, run: copy },
  move: { arity: 3, run: move },
  time: {
    arity: 1,
    run({ server }) {
      const microseconds = Math.floor(server.exactNowMs() * 1000);
      return [String(Math.floor(microseconds / 1e6)), String(microseconds % 1e6)];
    },
  },
  info: { arity: -1, run: info },
  role: {
    arity: 1,
    run: ({ server }) => {
      const primary = findPrimary(server);
      return primary ? ["slave", ...primary, "connect", -1] : ["master", 0, []];
    },
  },
  replicaof: replicaOf,
  slaveof: replicaOf,
  wait: { arity: 3, run: () => 0 },
  "config get": { arity: -3, run: getConfiguration },
  "config set": okCommand(-4, setConfiguration),
  "config resetstat": okCommand(2, ({ server }) => (server.statistics = new Statistics())),
  "command count": {
    arity: 2,
    run: ({ server }) => new Set(server.commandNames().map((name) => name.split(" ")[0])).size,
  },
  "command list": {
    arity: -2,
    run: ({ args, server }) =>
      args.length > 2 ? failSyntax() : server.commandNames().map((name) => name.replace(" ", "|")),
  },
  "command getkeys": { arity: -3, run: ({ args: [, , name, ...rest] }) => keysOf(name!.toLowerCase(), rest) },
};

function keysOf(name: string, args: string[]): Reply {
  if (!exists(name)) fail("Invalid command specified");
  const keys = getKeyIndexes(name, args).map((place) => args[place]!);
  return keys.length > 0 ? keys : fail("The command has no key arguments");
}

function copy({ db, key, args, server }: ServerCall): Reply {
  const { DB, REPLACE } = parseOptions(args, 3, { DB: 1, REPLACE: 0 });
  const target = DB ? server.databases[parseDatabase(DB[0])]! : db;
  if (target === db && key === args[2]) fail("source and destination objects are the same");
  const value = db.get(key);
  if (value === undefined || (target.has(args[2]!) && !REPLACE)) return 0;
  target.put(args[2]!, cloneValue(value), db.expiresAtMs(key)!, "copy_to");
  return 1;
}

function move({ db, key, args, server }: ServerCall): Reply {
  const target = server.databases[parseDatabase(args[2])]!;
  if (target === db) fail("source and destination objects are the same");
  const entry = db.copy(key);
  if (!entry || target.has(key)) return 0;
  db.delete(key, "move_from");
  target.put(key, entry.value, entry.expiresAtMs, "move_to");
  return 1;
}

function getConfiguration({ args, server }: ServerCall): Reply {
  const names = args.slice(2).flatMap((pattern) => {
    if (DIRECTIVES.has(currentName(pattern))) return [pattern.toLowerCase()];
    if (!/[*?[]/.test(pattern)) throw new NotSimulatedError(`CONFIG GET ${pattern}`);
    return [...DIRECTIVES.keys()].filter(globMatcher(pattern.toLowerCase()));
  });
  return new MapReply([...new Set(names)].flatMap((name) => [name, server.setting(currentName(name))]));
}

function setConfiguration({ args, server }: ServerCall): void {
  if (args.length % 2 === 1) failSyntax();
  const changes = pairsOf(args.slice(2)).map(([given, value]) => {
    const name = currentName(given);
    const form = DIRECTIVES.get(name)?.[1];
    if (!form) throw new NotSimulatedError(`CONFIG SET ${given}`);
    if (!form.test(value))
      fail(`CONFIG SET failed (possibly related to argument '${given}') - invalid value '${value}'`);
    return [name, normalValue(name, value)] as const;
  });
  for (const [name, value] of changes) server.configure(name, value);
}

const sum = (counts: Iterable<number>) => [...counts].reduce((a, b) => a + b, 0);

/** The INFO sections, limited to the fields that the simulated server can report accurately. */
const SECTIONS: Readonly<Record<string, (server: Server) => string[]>> = {
  Server: () => SERVER_INFO,
  Clients: ({ clients }) => [
    `connected_clients:${clients.size}`,
    `blocked_clients:${[...clients].filter(({ wait }) => wait).length}`,
  ],
  Memory: (server) => [`number_of_cached_scripts:${server.scripts.size}`, ...describeMaxmemory(server)],
  Persistence: (server) => [...describeLoading(server), `rdb_changes_since_last_save:${server.statistics.changes}`],
  Stats: ({ statistics }) => [
    `expired_keys:${statistics.expiredKeys}`,
    `evicted_keys:${statistics.evictedKeys}`,
    `total_error_replies:${sum(statistics.errors.values())}`,
  ],
  Replication: (server) => [
    `role:${findPrimary(server) ? "slave" : "master"}`,
    ...(findPrimary(server) ? ["master_link_status:down"] : []),
    "connected_slaves:0",
  ],
  Commandstats: ({ statistics }) =>
    [...statistics.commands].map(
      ([name, { calls, rejected, failed }]) =>
        `cmdstat_${name.replace(" ", "|")}:calls=${calls},usec=0,usec_per_call=0.00,rejected_calls=${rejected},failed_calls=${failed}`,
    ),
  Errorstats: ({ statistics }) => [...statistics.errors].map(([code, count]) => `errorstat_${code}:count=${count}`),
  Cluster: () => ["cluster_enabled:0"],
  Keyspace: ({ databases }) =>
    databases
      .filter((db) => db.keys().length > 0)
      .map((db) => {
        const keys = db.keys();
        const expiring = keys.filter((key) => db.expiresAtMs(key) !== NEVER);
        return `db${db.index}:keys=${keys.length},expires=${expiring.length},avg_ttl=0`;
      }),
};

const TITLES = Object.keys(SECTIONS);
const DEFAULT_TITLES = TITLES.filter((title) => title !== "Commandstats");

function info({ args, server }: ServerCall): Reply {
  const titlesOf = (name: string) =>
    name === "default"
      ? DEFAULT_TITLES
      : TITLES.filter((title) => ["all", "everything", title.toLowerCase()].includes(name));
  const titles =
    args.length === 1 ? DEFAULT_TITLES : [...new Set(args.slice(1).flatMap((name) => titlesOf(name.toLowerCase())))];
  return formatInfo(titles.map((title) => [title, SECTIONS[title]!(server)]));
}
