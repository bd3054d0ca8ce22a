import type { HistoryEvent, SampleDetail } from "../../contracts/history.ts";
import { maxBy } from "../../core/collections.ts";
import { lastErrorLine } from "../../core/errors.ts";
import { formatMilliseconds, formatNanoseconds } from "../../core/words.ts";
import { type Anomaly, explainNoJobArrived, type LockPropertyChecker, provenCause, workerName } from "./checker.ts";
import { faultEventsIn } from "./evidence.ts";
import type { LockRound } from "./round.ts";

export const noCrashChecker: LockPropertyChecker = {
  property: "no crash",
  classes: {
    "hygiene: unhandled error": {
      title: "The lock caused an unhandled error",
      why: "A promise was rejected, or an exception thrown, where your code cannot catch it. This crashes a Node.js process.",
      fix: "Await or catch every promise, catch errors in timers and callbacks, and listen to the error event of the Redis client.",
    },
    "hygiene: unplanned exit": {
      title: "A worker process ended by itself",
      why: "Holdfast did not kill this worker. Its process crashed, or code in it called process.exit.",
      followsFrom: ["hygiene: unhandled error"],
    },
    "hygiene: leftovers": {
      title: "The lock left timers or connections open after it was closed",
      why: "Open timers and connections prevent the process from exiting.",
      fix: "Clear all timers and close all connections in close(), and return only when this is done.",
      followsFrom: ["orphan lock: renewed after a failed release"],
    },
    "hygiene: growth of memory": {
      title: "A worker's memory grew throughout the round",
      why: "Garbage collection did not reclaim the memory, which suggests a leak.",
      suspicion: true,
    },
  },
  claim: "lock: no crash",
  tested: ({ index, plan }) => ({
    workers: Math.max(index.incarnations.size, plan.workers),
    calls: [...index.executions.values()].some(({ acquires }) => acquires.length > 0),
  }),
  whyNotTested: explainNoJobArrived,
  cases: (round) => [
    ...round.index.samples.flatMap((sample) => reportedBy(round, sample)),
    ...exits(round),
    ...memoryGrowth(round),
  ],
};

function anomalyAt({ index }: LockRound, event: HistoryEvent, kind: string, said: string): Anomaly {
  const last = [...index.executions.values()].findLast(
    (execution) => execution.worker === event.worker && execution.deliver && execution.deliver.atNs <= event.atNs,
  );
  return {
    tag: `hygiene: ${kind}`,
    atNs: event.atNs,
    executions: last ? [last] : [],
    // End the message with exactly one period, even if the quoted error already has one.
    message: () => `${said.replace(/(?<!\.)\.$/, "")}.`,
    notes: () => [[event, said]],
  };
}

/** Begins a crash's timeline with the fault that last hit the worker, if that was within one TTL. */
function withLastFault(round: LockRound, { atNs, worker: number }: HistoryEvent, found: Anomaly): Anomaly {
  const last = faultEventsIn(round, { startNs: atNs - round.ttlMs * 1e6, endNs: atNs }, [number]).at(-1);
  return { ...found, notes: () => [[last, "the last fault before the crash"], ...found.notes()] };
}

function reportedBy(round: LockRound, sample: HistoryEvent): Anomaly[] {
  const { unhandled, leftOpen = [], leftBy = [], closingForMs, closeError }: SampleDetail = sample.detail ?? {};
  const who = workerName(sample);
  const cases: Anomaly[] = [];
  const add = (kind: string, said: string) => cases.push(anomalyAt(round, sample, kind, said));
  if (closeError !== undefined) add("unhandled error", `In ${who}, the lock's close() threw: ${closeError}`);
  if (unhandled !== undefined)
    cases.push(
      withLastFault(
        round,
        sample,
        anomalyAt(round, sample, "unhandled error", `${who} had an unhandled error: ${unhandled}`),
      ),
    );
  if (closingForMs !== undefined)
    add("leftovers", `In ${who}, the lock's close() had not returned after ${formatMilliseconds(closingForMs)}`);
  if (leftOpen.length === 0) return cases;
  const found = anomalyAt(
    round,
    sample,
    "leftovers",
    `After ${who} closed its lock, ${[...new Set(leftOpen)].join(", ")} stayed open`,
  );
  const origin = leftBy.join(" and ");
  const diagnosis = () =>
    provenCause(
      `A timer that ${origin} started keeps the process alive.`,
      `Clear this timer in close(), or let ${origin} clear it.`,
    );
  return [...cases, origin === "" ? found : { ...found, diagnosis }];
}

function exits(round: LockRound): Anomaly[] {
  return [...round.index.incarnations.values()].flatMap(({ ended }) => {
    if (ended?.outcome !== "crashed") return [];
    const { code, signal, stderr } = ended.detail ?? {};
    const how = signal ? `by ${String(signal)}` : `with code ${String(code)}`;
    const words = typeof stderr === "string" && stderr !== "" ? `: ${lastErrorLine(stderr)}` : "";
    return withLastFault(
      round,
      ended,
      anomalyAt(round, ended, "unplanned exit", `${workerName(ended)} ended ${how}, unplanned${words}`),
    );
  });
}

/** The fewest heap samples that can show memory growth. Workers take one per second. */
const ENOUGH_SAMPLES = 30;
const GROWTH_BYTES = 50 * 2 ** 20;

/**
 * Every heap grows between two garbage collections. So the minimum of the last third of the samples is compared with
 * the maximum of the first third.
 */
function memoryGrowth({ index }: LockRound): Anomaly[] {
  const heapOf = ({ detail }: HistoryEvent) => Number(detail?.heapUsedBytes ?? 0);
  const samples = index.samples.filter((sample) => heapOf(sample) > 0);
  return [...Map.groupBy(samples, workerName).values()].flatMap((own): Anomaly[] => {
    if (own.length < ENOUGH_SAMPLES) return [];
    const third = Math.floor(own.length / 3);
    const early = maxBy(own.slice(0, third), heapOf);
    const late = maxBy(own.slice(-third), (sample) => -heapOf(sample));
    const grownBytes = heapOf(late) - heapOf(early);
    if (grownBytes < GROWTH_BYTES) return [];
    return [
      {
        tag: "hygiene: growth of memory",
        atNs: late.atNs,
        executions: [],
        weight: grownBytes,
        message: () =>
          `The heap of ${workerName(late)} grew by ${Math.round(grownBytes / 2 ** 20)} MB or more in ${formatNanoseconds(late.atNs - early.atNs)}.`,
        notes: () => [
          [early, "the largest heap size in the first third of the round"],
          [late, "the smallest heap size in the last third of the round"],
        ],
      },
    ];
  });
}
