// Judges an outage of all schedulers. A sweep that selects its work by a time window, instead of by state, loses that
// work for good.
//
// A control run without the outage lists the names of its effects. A name counts as owed only if it was stored before
// the outage, as an appointment's is. A tick that does the same work each time, or names it after the date, may be
// missed.
import pg from "pg";
import { MISSED_TICKS } from "../../contracts/app-scenario.ts";
import { assumeHarmless } from "../../service/assumptions.ts";
import { readValue } from "../../service/data/changed-keys.ts";
import { listEffects, listMarks } from "../../service/record/events.ts";
import { withDatabase } from "../../service/virtual/database.ts";
import type { Service } from "../../service/virtual/service.ts";
import { connectToRedis } from "./simulated-testbed.ts";

const MAX_NAMES = 50;
const MAX_SHOWN_NAMES = 3;
const LIST_TABLES = `select schemaname, tablename from pg_tables where schemaname not in ('pg_catalog', 'information_schema')`;

/** Lists the names of the effects since `sinceNs`. A number that is a part of its tick's time may be only that. */
export function listNewNames({ recorder: { events } }: Service, sinceNs: number): string[] {
  const ticks = listMarks(events, "tick");
  const earlier = listEffects(events).flatMap(({ atNs, job }) => (atNs < sinceNs ? job : []));
  const names = listEffects(events).flatMap(({ atNs, job }) => {
    const time = ticks.findLast((tick) => tick.atNs <= atNs)?.detail.name ?? "";
    const isOfTime = time.includes(job) || time.split(/\D/).map(Number).includes(Number(job));
    return earlier.includes(job) || isOfTime ? [] : job;
  });
  return [...new Set(names)].slice(0, MAX_NAMES);
}

const listLeaves = (value: unknown): string[] =>
  typeof value === "object" && value !== null ? Object.entries(value).flat().flatMap(listLeaves) : [String(value)];

async function findInPostgres(client: pg.Client, names: readonly string[]): Promise<string[]> {
  const found: string[] = [];
  for (const { schemaname, tablename } of (await client.query(LIST_TABLES)).rows) {
    const table = [schemaname, tablename].map(pg.escapeIdentifier).join(".");
    const query = `select distinct leaf #>> '{}' as name from ${table} r, jsonb_path_query(to_jsonb(r.*), 'strict $.**') leaf
      where leaf #>> '{}' = any($1)`;
    found.push(...(await client.query(query, [names])).rows.map(({ name }) => name));
  }
  return found;
}

/** Selects the names that are a value in PostgreSQL or Redis. */
export async function selectStoredNames(service: Service, names: readonly string[]): Promise<string[]> {
  const { scene } = service.place;
  const stored = (await withDatabase(scene, (client) => findInPostgres(client, names))) ?? [];
  const redis = connectToRedis(service);
  for (const key of await redis.keys("*")) {
    const value = await readValue(redis, Buffer.from(key));
    // The indexes of a list are no names.
    stored.push(...(Array.isArray(value) ? value : [value]).flatMap(listLeaves));
  }
  redis.disconnect();
  return names.filter((name) => stored.includes(name));
}

/** Fails the schedule if an owed name has had no effect. */
export function requireOwedEffects(service: Service, owed: readonly string[], missedTicks: number): void {
  const { recorder, place, plan, sim } = service;
  const lost = owed.filter((name) => !listEffects(recorder.events).some(({ job }) => job === name));
  if (lost.length === 0) return;
  const more = lost.length > MAX_SHOWN_NAMES ? ` and ${lost.length - MAX_SHOWN_NAMES} more` : "";
  place.scene.violateUnlessKnown({
    property: (plan.guarantee ?? "exactly-once").replaceAll("-", " "),
    kind: MISSED_TICKS,
    message: [
      `Stored work is never done if all schedulers are down for ${missedTicks} ticks.`,
      `Without the outage, these had their effect: ${lost.slice(0, MAX_SHOWN_NAMES).join(", ")}${more}.`,
      `If that work is useless when it is late, add ${assumeHarmless(MISSED_TICKS).override}`,
    ].join("\n"),
    fix: "Select all work that is due and not yet done, instead of a window around the current time.",
    atMs: sim.nowMs,
  });
}
