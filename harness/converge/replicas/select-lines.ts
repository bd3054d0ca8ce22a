// Chooses which lines of a counterexample's timeline the report shows. All actions and faults are shown, but only some
// messages, because a full sync can have hundreds.
import { TEMPORARY_REVERT } from "../oracles/registry.ts";
import type { Failure } from "../world/world.ts";
import type { RequestLine } from "./fold-requests.ts";

export interface TimelineLine extends RequestLine {
  /**
   * True if the line was logged while all replicas were syncing without faults. The report omits such lines unless they
   * explain the failure.
   */
  isInExchange: boolean;
}

/**
 * The most messages that a report shows from the failing sync. This limit is for messages that changed data, and the
 * next is for those to or from a diverged replica that did not repair it.
 */
const MAX_CHANGES_SHOWN = 20;
const MAX_FUTILE_MESSAGES_PER_REPLICA = 4;
/**
 * How many rejected messages, and how many cache hits, a report shows. They change no data, but can cause the failure.
 */
const MAX_REFUSALS_SHOWN = 3;

const FAILURES_WITHOUT_DIVERGENCE: ReadonlySet<unknown> = new Set([
  "CONCURRENT-LOSS",
  "LOST-DURING-SYNC",
  "REST-CHECK",
]);
const FAILURES_WITHOUT_JOINER: ReadonlySet<unknown> = new Set([
  ...FAILURES_WITHOUT_DIVERGENCE,
  "CALM-RUN",
  "LATER-WRITE-LOST",
  "SYNC-CHANGED",
]);

/**
 * Selects the timeline lines that explain a failure, and sets `isEvidence` on those that a report must not omit.
 * @param isIdle true if the failure was detected after the last step
 */
export function selectLines(
  all: readonly TimelineLine[],
  failure: Failure | undefined,
  isIdle: boolean,
): TimelineLine[] {
  // Omit the lines of the late-joining replica if the failed check does not involve it.
  const joinsAt = all.findIndex(({ step }) => step.kind === "join");
  const lines = joinsAt >= 0 && isIdle && FAILURES_WITHOUT_JOINER.has(failure?.oracle) ? all.slice(0, joinsAt) : all;
  const failingFrom = lines.at(-1)?.isInExchange
    ? lines.findLastIndex(({ step }) => step.kind === "settle")
    : lines.length;
  const failingSync = lines.slice(failingFrom);
  const uploads = findFirstUploads(lines).filter((line) => !line.isInExchange || failingSync.includes(line));
  const changes = failingSync.filter((line) => line.hadEffect || uploads.includes(line));
  // Keep some messages from after the last change, as evidence that further syncing did not repair the replica.
  const futile = findFutileMessages(failingSync.slice(failingSync.indexOf(changes.at(-1)!) + 1), failure);
  for (const { step } of [...uploads.slice(-1), ...futile]) step.isEvidence = true;
  const kept = new Set([
    ...lines.filter(({ isInExchange, step }) => !isInExchange || ["lose", "settle", "join"].includes(step.kind)),
    ...lines.slice(0, failingFrom).filter(({ hadEffect }) => hadEffect),
    ...withoutRepeats(lines.filter(({ step }) => step.refused !== undefined)).slice(0, MAX_REFUSALS_SHOWN),
    ...withoutRepeats(failingSync.filter(({ step }) => step.kind === "cache")).slice(0, MAX_REFUSALS_SHOWN),
    ...changes.slice(0, MAX_CHANGES_SHOWN),
    ...futile,
    ...lines.filter(({ step }) => step.isOnTrace),
    ...(isIdle ? [] : lines.slice(-1)),
  ]);
  const requests = new Set([...kept].map(({ request }) => request));
  return lines.filter((line) => kept.has(line) || (line.request?.http && requests.has(line.request)));
}

/**
 * Finds the first message that brought each written value to the server. These uploads often cause the failure, but
 * change no view, because a server has none.
 */
function findFirstUploads(lines: readonly TimelineLine[]): TimelineLine[] {
  const uploaded = new Set<string>();
  return lines.filter(({ step, values = [] }) => {
    if (step.region !== 0 || step.kind === "lose") return false;
    const before = uploaded.size;
    for (const value of values) uploaded.add(value);
    return uploaded.size > before;
  });
}

/** Lists the first few distinct messages of the two diverged replicas, to show that syncing did not repair them. */
function findFutileMessages(lines: readonly TimelineLine[], failure: Failure | undefined): TimelineLine[] {
  if (!failure || FAILURES_WITHOUT_DIVERGENCE.has(failure.oracle) || failure.about === TEMPORARY_REVERT) return [];
  // Keep a response only if its request is also in `lines`. A response to an earlier request may reflect outdated
  // server state.
  const requests = new Set(lines.filter(({ step }) => step.region === 0).map(({ request }) => request));
  const messages = withoutRepeats(
    lines.filter(({ step, request }) => step.received && (!request || requests.has(request))),
  );
  return [failure.region, failure.comparedWith].flatMap((region) =>
    messages
      .filter(({ step: { received } }) => received!.from === region || received!.to === region)
      .slice(0, MAX_FUTILE_MESSAGES_PER_REPLICA),
  );
}

/** Drops each line that differs from an earlier one only in its numbers, such as times and cursors. */
function withoutRepeats(lines: readonly TimelineLine[]): TimelineLine[] {
  const seen = new Set<string>();
  return lines.filter(({ step, values }) => {
    const key = `${values} ${step.refused} ${`${step.text} ${step.content}`.replaceAll(/\d+/g, "")}`;
    return !seen.has(key) && seen.add(key);
  });
}
