// Pauses a statement between two of its rows. The relay cannot do that, so a row trigger waits for an advisory lock
// that Holdfast holds.

import type pg from "pg";
import { JOURNAL_PREFIX } from "./checkpoints.ts";
import { USER_TABLES } from "./journal.ts";
import { WRITE_TAG } from "./sql-text.ts";

/** The first key of Holdfast's advisory locks: "Hold" in ASCII. */
const LOCK_CLASS = 0x486f6c64;
/**
 * The advisory lock on which a paused statement waits. Holdfast takes it before the statement starts, and releases
 * it to end the pause.
 */
const PAUSE_LOCK = `${LOCK_CLASS}, 1`;
/** The paused transaction takes this lock, so that no other transaction is paused. */
const CLAIM_LOCK = `${LOCK_CLASS}, 2`;

/** A condition on `pg_locks` that matches the locks of a row pause. */
export const IS_ROW_PAUSE_LOCK = `(locktype = 'advisory' and classid = ${LOCK_CLASS})`;

/**
 * Defines the trigger function that pauses a transaction once it has written or locked `afterRows` rows. When a BEFORE
 * trigger fires, an UPDATE or DELETE has already locked its row, but an INSERT has not. An upsert fires the trigger for
 * both operations, so an UPDATE right after an INSERT on the same table counts as the same row.
 */
const defineFunction = (afterRows: number): string => `
create or replace function ${JOURNAL_PREFIX}pause_at_row() returns trigger language plpgsql set lock_timeout = 0 as $$
declare seen int := coalesce(nullif(current_setting('holdfast.rows_seen', true), ''), '0');
begin
  if pg_try_advisory_lock_shared(${PAUSE_LOCK}) then
    perform pg_advisory_unlock_shared(${PAUSE_LOCK});
  else
    if tg_op <> 'UPDATE' or current_setting('holdfast.last_row', true) is distinct from 'INSERT' || tg_relid then seen := seen + 1; end if;
    perform set_config('holdfast.rows_seen', seen::text, true), set_config('holdfast.last_row', tg_op || tg_relid, true);
    if seen - (tg_op = 'INSERT')::int >= ${afterRows} and pg_try_advisory_xact_lock(${CLAIM_LOCK}) then
      perform pg_advisory_lock_shared(${PAUSE_LOCK}), pg_advisory_unlock_shared(${PAUSE_LOCK});
    end if;
  end if;
  if tg_op = 'DELETE' then return old; end if;
  return new;
end $$;`;

/**
 * SQL that adds the pause trigger to every user table that lacks it. The triggers are never dropped, because DROP
 * TRIGGER would wait for every open transaction that has read the table.
 */
const ADD_TRIGGERS = `do $$ declare t regclass; begin
  for t in select c.oid from ${USER_TABLES} and not exists (select from pg_trigger where tgrelid = c.oid and tgname = 'holdfast_pause') loop
    execute format('create trigger holdfast_pause before insert or update or delete on %s for each row execute function ${JOURNAL_PREFIX}pause_at_row()', t);
  end loop;
end $$`;

/**
 * SQL that installs the triggers that pause a transaction after it has written `afterRows` rows. It locks the tables,
 * so it must run before the request under test starts.
 */
export const prepareRowPause = (afterRows: number): string => defineFunction(afterRows) + ADD_TRIGGERS;

/** Enables the triggers from `prepareRowPause`, so that they pause the first transaction that writes enough rows. */
export const beginRowPause = (client: pg.ClientBase): Promise<unknown> =>
  client.query(`select pg_advisory_lock(${PAUSE_LOCK})`);

export const endRowPause = (client: pg.ClientBase): Promise<unknown> =>
  client.query(`select pg_advisory_unlock(${PAUSE_LOCK})`);

export async function isPausedAtRow(client: pg.ClientBase | pg.Pool): Promise<boolean> {
  return Boolean((await client.query(`select from pg_locks where not granted and ${IS_ROW_PAUSE_LOCK}`)).rowCount);
}

/** The CommandComplete of a write, followed by ReadyForQuery. */
const FINAL_WRITE_TAG = new RegExp(`${WRITE_TAG}\0(?:Z.{5})?$`, "s");
const TAG_BYTES = 40;

/**
 * Returns how many rows a statement wrote, if this packet ends with its command tag. This runs for every reply, so for
 * speed it reads only the packet's last bytes.
 */
export function readRowCount(bytes: Buffer): number | undefined {
  const count = FINAL_WRITE_TAG.exec(bytes.toString("latin1", Math.max(0, bytes.length - TAG_BYTES)))?.[1];
  return count === undefined ? undefined : Number(count);
}
