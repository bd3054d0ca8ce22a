import type { Redis } from "ioredis";
import { pairsToObject } from "../redis/admin-client.ts";
import type { RedisServer } from "../redis/server.ts";

/** What `CONFIG SET` and `ACL SETUSER` can change on a real server. */
interface Settings {
  config: Record<string, string>;
  /** The rules of each user, by name. */
  users: Map<string, string>;
}

/** The topology gives each server its role. */
const ROLE = /^(replica|slave)of$/;

/** Notes the settings of a server. The returned function brings them back, if the server runs. */
export async function rememberSettings(server: RedisServer): Promise<() => Promise<void>> {
  const initial = await readSettings(server.admin);
  return async () => {
    if (!server.alive) return;
    try {
      await restoreSettings(server.admin, initial);
    } catch {
      // A test can lock Holdfast out, too, as with ACL SETUSER default -@all. A restart reads the configuration file
      // again.
      await server.restart({ emptied: true });
      await restoreSettings(server.admin, initial);
    }
  };
}

async function readSettings(admin: Redis): Promise<Settings> {
  const [config, users] = await Promise.all([admin.call("CONFIG", "GET", "*"), readUsers(admin)]);
  return { config: pairsToObject(config as string[]), users };
}

async function readUsers(admin: Redis): Promise<Settings["users"]> {
  const lines = (await admin.call("ACL", "LIST")) as string[];
  // The rule `reset` sets this flag for good, which Redis 7.0 does not show at first.
  const users = lines.map((line) => line.replace(" sanitize-payload", "").split(" "));
  return new Map(users.map(([, name, ...rules]) => [name!, rules.join(" ")]));
}

async function restoreSettings(admin: Redis, initial: Settings): Promise<void> {
  const { config, users } = await readSettings(admin);
  const changes = [
    ...Object.entries(initial.config)
      .filter(([name, value]) => config[name] !== value && !ROLE.test(name))
      .map(([name, value]) => ["CONFIG", "SET", name, value]),
    ...[...initial.users]
      .filter(([name, rules]) => users.get(name) !== rules)
      .map(([name, rules]) => ["ACL", "SETUSER", name, "reset", ...rules.split(" ")]),
    ...[...users.keys()].filter((name) => !initial.users.has(name)).map((name) => ["ACL", "DELUSER", name]),
  ];
  for (const [command, ...args] of changes) await admin.call(command!, ...args);
  // The changes may be in the configuration file, from where the next restart would bring them back.
  if (changes.length > 0) await admin.config("REWRITE");
}
