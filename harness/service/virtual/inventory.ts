import { showStatement } from "../../postgres/statement-log.ts";
import type { Actor } from "../../simulation/scene/actor.ts";
import type { Scene } from "../../simulation/scene/scene.ts";
import type { SessionState, StoredKey } from "../../simulation/scene/stage.ts";
import type { ConnectionUse } from "../../simulation/scene/traffic.ts";
import type { Link } from "../../traffic/link.ts";

/** An open connection of a worker. Times are ms since the start. */
export interface Connection extends ConnectionUse {
  process: string;
  server: string;
}

/** Facts from the servers and the network. Taking them sends nothing, so it does not change the run. */
export interface Inventory {
  keys: readonly StoredKey[];
  /** The patterns of the keys that a command has given a TTL so far. */
  expiring: ReadonlySet<string>;
  sessions: readonly SessionState[];
  connections: readonly Connection[];
  /** All connections so far, including those that are closed. */
  opened: readonly Connection[];
}

/** On real servers, as in `replay --real`, it has only the connections. */
export function takeInventory({ stage, switchboard, traffic }: Scene): Inventory {
  const toConnection = (link: Link<Actor>): Connection => ({
    ...traffic.uses.get(link)!,
    process: `${link.actor!.name}`,
    server: link.isToPostgres ? "PostgreSQL" : "Redis",
  });
  const used = [...traffic.uses.keys()].filter((link) => link.isToPostgres || link.isToRedis);
  const names = new Set(switchboard.actors.filter(({ isSpared }) => !isSpared).map(({ name }) => name));
  return {
    keys: stage.listKeys?.() ?? [],
    expiring: new Set(traffic.expiring),
    sessions: (stage.postgres?.listSessions?.() ?? []).filter(({ process }) => names.has(process)),
    connections: used.filter((link) => switchboard.links.has(link)).map(toConnection),
    opened: used.map(toConnection),
  };
}

/** The statements that went to the wrong session of a pool, as sentences. */
export function describeStrays({ stage }: Scene): { unlock?: string; begin?: string } {
  const { unlock, begin } = stage.postgres?.findStrays?.() ?? {};
  return {
    ...(unlock && {
      unlock: `An advisory lock was never released, because the unlock went to another session: ${unlock.process} sent ${showStatement(unlock.sql)} on a connection that did not have the lock. Lock and unlock on one client, or use pg_advisory_xact_lock in a transaction.`,
    }),
    ...(begin && {
      begin: `${begin.process} sent BEGIN on a connection that was in a transaction already, so two separate transactions commit or roll back as one. Check out one client from the pool for the whole transaction, and end the transaction before you release the client.`,
    }),
  };
}
