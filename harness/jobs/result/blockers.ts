// Explains stuck or lost jobs by what a fault left behind: a dead worker's last command, and keys without a TTL.

import { keyPattern } from "../../redis/commands.ts";
import { capitalizeFirstWord } from "../../results/causes.ts";
import { type PersistentKey, processOf } from "../../service/record/events.ts";
import { splitKey } from "../infer/locks.ts";
import type { JobRecord } from "../judge/record.ts";
import { findLastCommand } from "../record/evidence.ts";
import type { IndexedRound } from "../record/read-round.ts";

const MAX_LISTED_KEYS = 3;

/**
 * Returns when the first recovery check after a fault ended. Workers that died later were restarted by Holdfast, so
 * they cannot have caused the failure.
 */
const findEndOfTrialNs = ({ marks }: IndexedRound): number =>
  (marks("attempt")[0] ?? marks("healed")[0])?.atNs ?? Infinity;

function listWorkerDeaths(round: IndexedRound, untilNs = Infinity) {
  const crashes = round.workerEvents("crashed").filter(({ detail }) => detail.code !== 0);
  const endNs = Math.min(untilNs, findEndOfTrialNs(round));
  return [...round.workerEvents("killed"), ...crashes].filter(({ atNs }) => atNs < endNs);
}

/**
 * Describes a worker's death, as in "Worker 2 was killed after SETNX lock:report." Several deaths are not listed, since
 * most are unrelated.
 * @param process limits it to one process
 */
export function describeWorkerDeaths(
  round: IndexedRound,
  { process, untilNs }: { process?: string | undefined; untilNs?: number } = {},
): string {
  const deaths = listWorkerDeaths(round, untilNs).filter(
    (death) => process === undefined || processOf(death) === process,
  );
  const sentences = deaths.flatMap((death) => {
    const command = findLastCommand(round.events, death);
    const died = death.outcome === "killed" ? "was killed" : "crashed";
    return command === undefined
      ? []
      : `${capitalizeFirstWord(round.nameWorker(death.worker))} ${died} after ${command}.`;
  });
  return new Set(sentences).size > 1
    ? `The recorded events do not show which of ${deaths.length} worker deaths caused this.`
    : (sentences[0] ?? "");
}

/**
 * Finds keys without a TTL that may be blocking the failed jobs, likeliest first. Most such keys are plain data, so a
 * key must contain a failed job's name, or be of a kind that the program normally deletes.
 */
export function findBlockingKeys(
  round: IndexedRound,
  baseline: IndexedRound,
  failed: readonly JobRecord[],
): PersistentKey[] {
  const temporary = new Set([baseline, round].flatMap(({ marks }) => marks("lasting-keys")[0]?.detail.temporary ?? []));
  const jobs = new Set(failed.map(({ name }) => name));
  const deaths = listWorkerDeaths(round);
  const healedNs = round.marks("healing")[0]?.atNs ?? 0;
  const hasDeadWriter = (key: PersistentKey) =>
    deaths.some((death) => processOf(death) === processOf(key) && death.atNs < key.askedNs);
  function blocks(lasting: PersistentKey): boolean {
    const { key, command, writtenNs, askedNs, wasRefused } = lasting;
    const isCounter = /^(INCR|DECR)/.test(command);
    if (!isCounter && splitKey(key).some((part) => jobs.has(part))) return wasRefused || hasDeadWriter(lasting);
    if (!temporary.has(keyPattern(key)) || askedNs < healedNs) return false;
    return hasDeadWriter(lasting) || (writtenNs < healedNs && (wasRefused || isCounter));
  }
  const rank = (key: PersistentKey) => Number(key.wasRefused) + Number(hasDeadWriter(key));
  return (round.marks("lasting-keys")[0]?.detail.keys ?? []).filter(blocks).sort((a, b) => rank(b) - rank(a));
}

/** Describes the keys that may be blocking jobs, and how the first key's writer died. */
export function describeBlockingKeys(round: IndexedRound, [first, ...others]: readonly PersistentKey[]): string {
  if (!first) return describeWorkerDeaths(round);
  const { key, command, worker, wasRefused } = first;
  const writer = worker === 0 ? "the producer" : round.nameWorker(worker);
  const later = wasRefused ? "later attempts to set it were refused" : "later commands still found it";
  const more = others.slice(0, MAX_LISTED_KEYS).map((other) => other.key);
  return [
    describeWorkerDeaths(round, { process: processOf(first) }) || describeWorkerDeaths(round),
    `The key ${key} was left without a TTL: ${writer} wrote it with ${command}, and ${later}.`,
    more.length > 0 && `Further keys without a TTL: ${more.join(", ")}.`,
  ]
    .filter(Boolean)
    .join(" ");
}
