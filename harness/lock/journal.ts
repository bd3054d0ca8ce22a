import { closeSync, openSync, writeSync } from "node:fs";
import type { HistoryEvent } from "../contracts/history.ts";
import { blankSecrets } from "../core/secrets.ts";
import { storageErrorOf, writing } from "../core/storage-error.ts";

/** An event without what the journal fills in by itself. Fields that are undefined are not written. */
export type JournalEntry = Pick<HistoryEvent, "op" | "phase"> & {
  [Field in Exclude<keyof HistoryEvent, "op" | "phase" | "round" | "arm">]?: HistoryEvent[Field] | undefined;
};

/** The delivery of a job that an event belongs to. */
export type OfDelivery = Pick<JournalEntry, "job" | "key" | "execution" | "attempt">;

/**
 * The events of one process in one round of an arm, one event a line. Entries are written together at the end of the
 * tick. `flush` writes them at once. A worker flushes before each step that others can see: an acquire, a release, an
 * effect or a lost signal.
 */
export interface Journal {
  /** Now, in ns since the start of the run. */
  now(): number;
  /** Does nothing once the journal is closed. */
  record(entry: JournalEntry, of?: OfDelivery): void;
  /** For a hot path: records an event at the current time. Its fields are given as JSON, without the braces. */
  recordJson(fields: string): void;
  flush(): void;
  close(): void;
}

interface JournalOptions {
  file: string;
  startedAtMonotonicNs: string;
  round: number;
  arm: string;
  worker: number;
  incarnation?: number;
  /**
   * Writes after this many ms, instead of at the end of the tick. This is for the orchestrator: no fault kills it, and its
   * writing would take processor time from the workers.
   */
  writeAfterMs?: number;
  /** Called once when the journal cannot be written any more. Later entries are left out. Absent: the error is thrown. */
  onFailure?(error: unknown): void;
}

/** @throws StorageError when it cannot be opened */
export function openJournal({ file, startedAtMonotonicNs, writeAfterMs, onFailure, ...who }: JournalOptions): Journal {
  const descriptor = writing(file, () => openSync(file, "a"));
  const startNs = BigInt(startedAtMonotonicNs);
  // These fields are the same in nearly every line, so they become JSON only once.
  const fixed = JSON.stringify(who).slice(1, -1);
  const write = wholeWriter(descriptor);
  let pending = "";
  let scheduled: { cancel(): void } | undefined;
  let closed = false;
  let failed = false;

  const now = () => Number(process.hrtime.bigint() - startNs);
  const flush = () => {
    scheduled?.cancel();
    scheduled = undefined;
    if (pending === "") return;
    const text = pending;
    pending = "";
    if (failed) return;
    try {
      write(text);
    } catch (error) {
      failed = true;
      const failure = storageErrorOf(error, file);
      if (!onFailure) throw failure;
      onFailure(failure);
    }
  };

  return {
    now,
    record(entry, of) {
      if (closed) return;
      const { atNs = now(), ...rest } = { ...entry, ...of };
      // Much of this text comes from the user's lock.
      if (rest.error !== undefined) rest.error = blankSecrets(rest.error);
      // The time comes first, so that the merging of journals finds it without parsing the line.
      pending +=
        rest.worker === undefined
          ? `{"atNs":${atNs},${fixed},${JSON.stringify(rest).slice(1)}\n`
          : `${JSON.stringify({ atNs, ...who, ...rest })}\n`;
      scheduled ??= schedule(flush, writeAfterMs);
    },
    recordJson(fields) {
      if (closed) return;
      pending += `{"atNs":${now()},${fixed},${fields}}\n`;
      scheduled ??= schedule(flush, writeAfterMs);
    },
    flush,
    close() {
      if (closed) return;
      flush();
      closed = true;
      closeSync(descriptor);
    },
  };
}

function schedule(run: () => void, afterMs: number | undefined): { cancel(): void } {
  if (afterMs === undefined) {
    const immediate = setImmediate(run);
    return { cancel: () => clearImmediate(immediate) };
  }
  const timer = setTimeout(run, afterMs);
  return { cancel: () => clearTimeout(timer) };
}

const BUFFER_BYTES = 1 << 16;
/** No character of a JavaScript string takes more bytes than this in UTF-8. */
const MAX_BYTES_PER_CHARACTER = 3;

/**
 * Writes texts whole: `writeSync` may write less than it was given, on a full disk for instance, before it fails. Most
 * texts are short, and share one buffer.
 */
function wholeWriter(descriptor: number): (text: string) => void {
  const buffer = Buffer.allocUnsafeSlow(BUFFER_BYTES);
  return (text) => {
    const fits = text.length * MAX_BYTES_PER_CHARACTER <= BUFFER_BYTES;
    let bytes = fits ? buffer.subarray(0, buffer.write(text)) : Buffer.from(text);
    while (bytes.length > 0) bytes = bytes.subarray(writeSync(descriptor, bytes));
  };
}
