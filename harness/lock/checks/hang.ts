import type { Check, CheckedRun } from "../../contracts/check.ts";
import { duration } from "../../core/words.ts";
import { coveredNs, endOfRoundNs, type Span, workerPauses } from "../../history/fault-windows.ts";
import {
  capabilitiesOf,
  clockErrorNs,
  type Execution,
  indexRound,
  lockRounds,
  type RecordedCall,
  type RoundIndex,
} from "../../history/round-index.ts";
import { type Case, excerpt, findingsOf, worker } from "./findings.ts";
import { type TakenTime, takenTimesOf } from "./taken-times.ts";

/** Each call of the lock returns within its time limit. It may return an error. */
export const hang: Check = {
  name: "hang",
  summary: "Every call of the lock returns in time, if only with an error",
  classes: {
    acquire: {
      title: "A call of acquire did not return in time",
      why: "The key was free, or too few servers answered, and the call went on waiting.",
      fix: "Give each Redis command and the whole call a time limit, and return an error when it is over. If the lock waits for a message that the key is free, it must also try again without one: a worker that dies sends none.",
      hang: true,
    },
    extend: {
      title: "A call that extends the lock did not return in time",
      why: "The worker cannot know whether it still holds the lock.",
      fix: "Give the call a time limit that is shorter than the rest of the lease, and report the loss when it is over.",
      hang: true,
    },
    release: {
      title: "A call of release did not return in time",
      why: "The worker waits and cannot take its next job.",
      fix: "Give the call a time limit. The key expires by its TTL, even if the release does not arrive.",
      hang: true,
    },
  },
  timed: true,
  check(run) {
    const cases = lockRounds(run).flatMap((armRound) => hangsIn(indexRound(armRound), run));
    return findingsOf(hang.name, cases, "operation");
  },
};

/** A lock that states no limit (`budgetMs`) may take a TTL and this many ms more. */
const GRACE_MS = 5000;

function hangsIn(index: RoundIndex, { plan }: CheckedRun): Case[] {
  const budgetNs = (capabilitiesOf(index).budgetMs ?? plan.ttlMs + GRACE_MS) * 1e6;
  const cases: Case[] = [];
  let takenTimes: ReturnType<typeof takenTimesOf> | undefined;
  for (const execution of index.executions.values()) {
    for (const [name, operations] of operationsOf(execution)) {
      for (const operation of operations) {
        const pending = pendingSpan(index, execution, operation);
        if (!pending || pending.endNs - pending.startNs <= budgetNs) continue;
        takenTimes ??= takenTimesOf(index, plan);
        const others = (takenTimes.get(execution.key ?? "") ?? []).filter((taken) => taken.execution !== execution);
        // A call does not hang while another worker holds the key, or while a fault stops the process.
        const held = name === "acquire" ? others : [];
        const excused = [...held.filter(({ isUncertain }) => !isUncertain), ...workerPauses(index, execution.worker)];
        const possible = mayHaveHeld(index, held, { budgetNs, ttlNs: plan.ttlMs * 1e6 });
        const countedNs =
          pending.endNs -
          pending.startNs -
          coveredNs(pending, excused) -
          possibleNs(pending, possible, plan.ttlMs * 1e6);
        if (countedNs > budgetNs) cases.push(describe(index, execution, name, operation, countedNs, budgetNs));
      }
    }
  }
  return cases;
}

/**
 * The times in which acquires that never returned may have held the key. The first of these calls had nobody to wait
 * for. If it took longer than the limit, it is a hang itself, and does not excuse other calls. So the times begin
 * with the first call that stayed within the limit.
 */
function mayHaveHeld(
  index: RoundIndex,
  takenTimes: readonly TakenTime[],
  { budgetNs, ttlNs }: { budgetNs: number; ttlNs: number },
): Span[] {
  const certain = takenTimes.filter(({ isUncertain }) => !isUncertain);
  const possible = takenTimes.filter(({ isUncertain }) => isUncertain);
  const first = possible.find(({ execution, startNs, endNs }) => {
    const wait = { startNs, endNs: endNs - ttlNs - 2 * clockErrorNs(index, execution) };
    const excused = [
      ...certain.filter((taken) => taken.execution !== execution),
      ...workerPauses(index, execution.worker),
    ];
    return wait.endNs - wait.startNs - coveredNs(wait, excused) <= budgetNs;
  });
  if (!first) return [];
  return possible
    .filter(({ endNs }) => endNs > first.startNs)
    .map(({ startNs, endNs }) => ({ startNs: Math.max(startNs, first.startNs), endNs }));
}

/** How long acquires that never returned may have held the key, ns. Each counts for at most one TTL. */
function possibleNs(pending: Span, leases: readonly Span[], ttlNs: number): number {
  const oneByOne = leases.reduce((sum, lease) => sum + Math.min(ttlNs, coveredNs(pending, [lease])), 0);
  return Math.min(oneByOne, coveredNs(pending, leases));
}

type LockOperation = "acquire" | "extend" | "release";

function operationsOf({
  acquires,
  extends: extensions,
  releases,
}: Execution): [LockOperation, readonly RecordedCall[]][] {
  return [
    ["acquire", acquires],
    ["extend", extensions],
    ["release", releases],
  ];
}

/** From the call to its return. If it never returned: to the end of the process or of the round. */
function pendingSpan(index: RoundIndex, execution: Execution, { invoke, end }: RecordedCall): Span | undefined {
  if (!invoke) return undefined;
  const died = index.incarnations.get(`${execution.worker}.${execution.incarnation}`)?.ended;
  return { startNs: invoke.atNs, endNs: end?.atNs ?? died?.atNs ?? endOfRoundNs(index) };
}

function describe(
  index: RoundIndex,
  execution: Execution,
  name: LockOperation,
  { invoke, end }: RecordedCall,
  countedNs: number,
  budgetNs: number,
): Case {
  const ending = end ? `came back only after ${duration(countedNs)}` : `had not come back after ${duration(countedNs)}`;
  return {
    index,
    class: name,
    weight: countedNs,
    message: `The ${name} of ${worker(execution)} on ${execution.key} ${ending}; its budget is ${duration(budgetNs)}.`,
    evidence: () =>
      excerpt(
        [invoke, `the call of ${name}`],
        [end, "only now does it come back"],
        [
          end ? undefined : index.armRound.events.findLast(({ op }) => op !== "trace"),
          "the last event of the round; the call has not returned",
        ],
      ),
  };
}
