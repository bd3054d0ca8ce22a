import { showStatement } from "../../simulation/postgres/statement-log.ts";
import type { Link } from "../../simulation/scene/link.ts";
import type { Scene } from "../../simulation/scene/scene.ts";
import type { Connection, Inventory } from "./residue.ts";

/** On real servers, as in `replay --real`, it has only the connections. */
export function takeInventory({ stage, switchboard, traffic }: Scene): Inventory {
  const toConnection = (link: Link): Connection => ({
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

/** PostgreSQL has told a process that it does not own a lock which another session of the same process has. */
export function describeStrayUnlock({ stage }: Scene): string | undefined {
  const stray = stage.postgres?.findStrayUnlock?.();
  return (
    stray &&
    `An advisory lock stayed, because the unlock went to another session: ${stray.process} sent ${showStatement(stray.sql)} on a connection that did not have the lock. Lock and unlock on one client, or use pg_advisory_xact_lock in a transaction.`
  );
}
