// Effects that stay where they were written, such as rows. The run lists them repeatedly, and reports what is new.
import pg from "pg";
import { messageOf, UsageError } from "../core/errors.ts";
import { sleepUnlessAborted } from "../core/waiting.ts";
import { quotedLines, runCommand, type Shell } from "./shell.ts";

export interface EffectList {
  /** One line for each effect so far, in any order. */
  read(): Promise<string[]>;
  /** Resolves when it is worth reading again. @param tookMs how long the last reading took */
  pause(tookMs: number, signal: AbortSignal): Promise<unknown>;
  close?(): Promise<void>;
}

/** The private PostgreSQL of a run. */
export interface Database {
  /** No fault reaches this address. */
  address: pg.ClientConfig;
  /** Resolves when the rows may have changed. Absent if the run cannot tell. */
  awaitChange?(signal: AbortSignal): Promise<unknown>;
}

const COMMAND_EVERY_MS = 500;
const QUERY_EVERY_MS = 50;
const ANSWER_LIMIT_MS = 60_000;
/** The run spends at most a quarter of its time on reading. */
const PAUSE_FACTOR = 3;

export function listLines(command: string, shell: Shell): EffectList {
  return {
    async read() {
      const lines: string[] = [];
      const { failure, lastLines } = await runCommand(command, shell, {
        signal: AbortSignal.timeout(ANSWER_LIMIT_MS),
        onLine: (line, isError) => void (isError || lines.push(line)),
      });
      if (failure === undefined) return lines;
      throw new UsageError(`--effect-command ${command} ${failure}.${quotedLines(lastLines)}`, { code: "NO_EFFECTS" });
    },
    pause: (tookMs, signal) => sleepUnlessAborted(Math.max(COMMAND_EVERY_MS, PAUSE_FACTOR * tookMs), signal),
  };
}

/** Values stay as PostgreSQL writes them. */
const AS_TEXT = { getTypeParser: () => String };
/** A program may make its tables only when it starts. */
const UNDEFINED_TABLE = "42P01";

/** The first column of each row is its line. */
export function listRows(query: string, { address, awaitChange }: Database): EffectList {
  const pool = new pg.Pool({
    ...address,
    max: 1,
    idleTimeoutMillis: 0,
    options: "-c default_transaction_read_only=on",
  });
  pool.on("error", () => {});
  let isFirst = true;
  return {
    async read() {
      try {
        const { rows } = await pool.query<unknown[]>({ text: query, rowMode: "array", types: AS_TEXT });
        return rows.map(([name]) => String(name).replace(/\s*\n\s*/g, " "));
      } catch (error) {
        if (isFirst && Object(error).code === UNDEFINED_TABLE) return [];
        const advice = "Give one SELECT whose first column names the job of each row.";
        throw new UsageError(`--effect-sql ${query}: ${messageOf(error)}. ${advice}`, { code: "NO_EFFECTS" });
      } finally {
        isFirst = false;
      }
    },
    pause: (tookMs, signal) =>
      awaitChange?.(signal) ?? sleepUnlessAborted(Math.max(QUERY_EVERY_MS, PAUSE_FACTOR * tookMs), signal),
    close: () => pool.end(),
  };
}

interface FollowedList {
  caughtUp(): Promise<void>;
  /**
   * Resolves with a function that lists the lines that have been in every reading since now, but only if others have
   * vanished.
   */
  watchClearing(): Promise<() => Promise<string[]>>;
  close(): Promise<void>;
}

/** Reports the lines that are new. What the list has at first was there before this round. */
export async function followList(list: EffectList, onLine: (line: string) => void): Promise<FollowedList> {
  let known: Map<string, number> | undefined;
  let survivors: string[] = [];
  async function readNew(): Promise<void> {
    const counts = new Map<string, number>();
    for (const line of (await list.read()).map((text) => text.trim()))
      if (line !== "") counts.set(line, (counts.get(line) ?? 0) + 1);
    for (const [line, count] of known ? counts : [])
      for (let seen = known?.get(line) ?? 0; seen < count; seen++) onLine(line);
    survivors = survivors.filter((line) => counts.has(line));
    known = counts;
  }
  let reading = readNew();
  await reading.catch(async (error: unknown) => {
    await list.close?.();
    throw error;
  });
  const caughtUp = () => {
    reading = reading.catch(() => {}).then(readNew);
    return reading;
  };
  const over = new AbortController();
  const following = (async () => {
    while (!over.signal.aborted) {
      const startedMs = performance.now();
      // A database may refuse a query now and then. Only an answer that the run waits for must come.
      await caughtUp().catch(() => {});
      await list.pause(performance.now() - startedMs, over.signal);
    }
  })();
  return {
    caughtUp,
    async watchClearing() {
      // A fault may make the list unreadable for a while. That must not stop the producer.
      const tryToRead = () =>
        caughtUp().then(
          () => true,
          () => false,
        );
      await tryToRead();
      const before = [...known!.keys()];
      survivors = before;
      return async () => ((await tryToRead()) && survivors.length < before.length ? survivors : []);
    },
    async close() {
      over.abort();
      await following;
      await list.close?.();
    },
  };
}
