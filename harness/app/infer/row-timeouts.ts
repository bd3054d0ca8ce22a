// Guesses from its statements how long a program lets a claimed row wait.

import { QUEUES } from "../../program/queues.ts";
import { kindOf } from "../record/redis-commands.ts";
import { type Statement, tablesOf } from "../record/statements.ts";

/** A longer time is rather that for which old rows are kept. */
const DAY_MS = 86_400_000;
const NUMBER = String.raw`\d+(?:\.\d+)?`;
const NAME = String.raw`[a-z_"][\w."]*`;
const UNIT = String.raw`(?:ms|milliseconds?|s|secs?|seconds?|m|mins?|minutes?|h|hrs?|hours?)\b`;

/** The forms of an interval, in a text without quotes, casts, parentheses and the word INTERVAL. */
const INTERVALS = [
  String.raw`[-+<>=] ?(?:(?<factor>${NUMBER}) ?\* ?)?(?<amount>${NUMBER}) ?(?:\|\| ?)?(?<unit>${UNIT})`,
  String.raw`\b(?<amount>${NUMBER}) ?(?<unit>${UNIT}) ?\* ?(?<factor>${NUMBER})`,
  String.raw`\b0 days (?<amount>${NUMBER}) (?<unit>seconds)`,
  String.raw`\b(?<unit>secs|mins|hours) ?(?:=>|:=) ?(?<amount>${NUMBER})`,
  String.raw`\bepoch(?: from| ?,) ?(?:age )?${NAME}(?: ?[-,] ?(?:extract epoch from )?${NAME})? ?(?:[<>]=?|[-+]) ?(?<amount>${NUMBER})(?: ?\* ?(?<factor>${NUMBER}))?(?![\d.]| ?(?:[-+*/]|${UNIT}))`,
].map((form) => new RegExp(form, "g"));
const CLOCK_INTERVAL = /[-+<>] ?(\d\d?):(\d\d):(\d\d)/g;
const TIMESTAMP = /([<>]=?\s*)?'(\d{4}-\d\d-\d\d)[ T]([\d:.]+) ?(Z|[-+]\d\d(?::\d\d)?)?'/g;

function unitMs(unit: string): number {
  if (/^(ms|milli)/.test(unit)) return 1;
  return { s: 1_000, m: 60_000 }[unit[0]!] ?? 3_600_000;
}

const simplify = (sql: string): string =>
  sql
    .toLowerCase()
    .replace(/::\w+|['()]|\b(interval|cast)\b/g, " ")
    .replace(/\s+/g, " ");

function listIntervalsMs(sql: string): number[] {
  const text = simplify(sql);
  const withUnits = INTERVALS.flatMap((form) => [...text.matchAll(form)]).map(
    ({ groups: { factor = 1, amount = 0, unit = "s" } = {} }) => Number(factor) * Number(amount) * unitMs(unit),
  );
  const asClocks = [...text.matchAll(CLOCK_INTERVAL)].map(
    ([, hours, minutes, seconds]) => 1_000 * (3_600 * Number(hours) + 60 * Number(minutes) + Number(seconds)),
  );
  return [...withUnits, ...asClocks];
}

/** How far from now the times are that a client has worked out itself: a deadline, or a past time with which it compares. */
const listDistancesMs = (sql: string, nowMs: number): number[] =>
  [...sql.matchAll(TIMESTAMP)].map(([, comparison, day, time, zone]) => {
    // A time without a zone is in UTC or local.
    const zones = zone === undefined ? ["Z", ""] : [zone.length === 3 ? `${zone}:00` : zone];
    const [ms = 0] = zones
      .map((one) => Date.parse(`${day}T${time}${one}`) - nowMs)
      .sort((a, b) => Math.abs(a) - Math.abs(b));
    return comparison ? Math.abs(ms) : ms;
  });

/** The longest time that a statement names, in ms and in whole seconds. 0: none. */
export function readRowTimeoutMs(sql: string, nowMs: number): number {
  const timesMs = [...listIntervalsMs(sql), ...listDistancesMs(sql, nowMs)];
  return Math.max(0, ...timesMs.map((ms) => Math.round(ms / 1000) * 1000).filter((ms) => ms < DAY_MS));
}

const NOW = /\b(now|current_timestamp|localtimestamp|(clock|statement|transaction)_timestamp)\b/;
const COMPARISON = /(?<![-<>=@#])[<>](?![<>@])|\bbetween\b/;
const ARITHMETIC = /[-+](?!>)|\bage\b/;
const DAYS = /\d ?(day|week|month|year)s?\b/;

/** Whether a statement compares an age with a length that it does not show, as in `locked_at + lease < now()`. */
export function hidesTimeout(sql: string): boolean {
  return simplify(sql)
    .split(/\b(?:and|or|where|set|then|order|returning)\b/)
    .filter((clause) => COMPARISON.test(clause) && NOW.test(clause) && ARITHMETIC.test(clause))
    .some((clause) => listIntervalsMs(clause).length === 0 && !DAYS.test(clause));
}

/** The longest timeout that the statements on each table have named. */
export class RowTimeouts {
  private readonly byKind = new Map<string, { tables: string[]; ms: number }>();
  /** The tables with a timeout whose length the run cannot read. */
  readonly unread = new Set<string>();

  /** @param nowMs the wall clock of the program */
  note(statement: Statement, nowMs = Date.now()): void {
    // A DELETE of old rows brings no job back.
    if (statement.commands.every(({ does }) => does === "removes")) return;
    if (hidesTimeout(statement.sql)) for (const table of tablesOf(statement)) this.unread.add(table);
    const ms = readRowTimeoutMs(statement.sql, nowMs);
    // A time with which a client compares seems older if a fault has held its statement back.
    const choose = [...statement.sql.matchAll(TIMESTAMP)].some(([, comparison]) => comparison) ? Math.min : Math.max;
    const kind = kindOf(statement);
    this.byKind.set(kind, { tables: tablesOf(statement), ms: choose(ms, this.byKind.get(kind)?.ms ?? ms) });
  }

  /** 0: none is known. */
  findLongestMs(tables: readonly string[]): number {
    const ofLibrary = (table: string) => QUEUES.find(({ owns }) => owns?.test(table))?.rowTimeoutMs;
    const named = (table: string) =>
      [...this.byKind.values()].flatMap((one) => (one.tables.includes(table) ? one.ms : []));
    return Math.max(0, ...tables.flatMap((table) => ofLibrary(table) ?? named(table)));
  }
}
