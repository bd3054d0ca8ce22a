import { failsWithoutFaults } from "../../results/converge-causes.ts";
import type { ConvergeFailure } from "../../results/converge-schema.ts";
import { describeHarm } from "./harm-texts.ts";
import {
  DUPLICATED_ITEM,
  FUTURE_STAMP,
  LOST_FIELD,
  NOT_REPEATABLE,
  TEMPORARY_REVERT,
  WRONG_POSITION,
} from "./registry.ts";

export interface LikelyCause {
  /** A headline for the failure, if one is known that is more specific than the failed check's title. */
  title?: string | undefined;
  /** One sentence that states the cause, as far as the counterexample proves it. */
  cause?: string | undefined;
  /** The suggested fix. Absent if the counterexample does not show what to change. */
  fix?: string | undefined;
}

/**
 * Names a failure's cause, if a control run or the messages show it. Most failures have none: their steps and the
 * nearest passing run are the explanation.
 */
export const diagnose = (failure: ConvergeFailure, regionIds: readonly string[] = []): LikelyCause | undefined =>
  failure.needs ? diagnoseApplication(failure, regionIds) : diagnoseAdapter(failure);

/** Fixed diagnoses by check name, for the checks whose failure has only one possible cause. */
const CAUSE_BY_ORACLE: Readonly<Record<string, LikelyCause>> = {
  [NOT_REPEATABLE]: { cause: "The result depends on something other than the steps." },
  "REJECT-MUTATED": {
    cause: "receive() changed the replica before it refused the message.",
    fix: "Make receive() validate the whole message before it changes the replica, or apply the message to a copy of the state.",
  },
  "INPUT-MUTATED": {
    cause: "A replica mutated an object that belongs to a message or an operation.",
    fix: "Clone any object that you take from a message or an operation, or put into a message.",
  },
};

function diagnoseAdapter(failure: ConvergeFailure): LikelyCause | undefined {
  const { oracle, steps, contrast, actual, failedAt } = failure;
  if (Object.hasOwn(CAUSE_BY_ORACLE, oracle)) return CAUSE_BY_ORACLE[oracle];
  const write = steps.find(({ acknowledges }) => acknowledges !== undefined)?.acknowledges;
  if (write !== undefined && contrast?.event === "restore")
    return { fix: "If the server is never restored from an old backup, declare `survivesOldBackups: false`." };
  if (write !== undefined && contrast?.event === "restart")
    return {
      cause: `The server acknowledged the write of step ${write + 1}, and lost it in a restart.`,
      fix: "Acknowledge a write only after save() includes it, and make load() restore it.",
    };
  if (contrast?.event === "clock" && /^(receive|apply)\(\) threw .*(drift|skew|clock|future)/i.test(actual))
    return {
      fix: "If the exception deliberately rejects excessive clock drift, declare `hlc` with its limit as `maxDriftMs`, or return CLOCK_DRIFT instead.",
    };
  // With a second write, losing a conflict of timestamps could explain the loss.
  const isAlone = steps.filter(({ kind }) => kind === "operation").length === 1;
  if (contrast?.event === "clock" && isAlone && steps[failedAt]?.kind === "deliver" && /LOST/.test(oracle))
    return {
      fix: 'If receive() deliberately rejects a timestamp that is too far ahead, make it return "CLOCK_DRIFT", so that the message is sent again.',
    };
  return findUndeclaredDefault(failure);
}

function findUndeclaredDefault(failure: ConvergeFailure): LikelyCause | undefined {
  const { fieldType, expected, actual, steps, failedAt, valueAtStart = "" } = failure;
  const isUnwritten =
    (fieldType === "register" || fieldType === "map") &&
    expected.endsWith(" is (absent)") &&
    (valueAtStart.includes(actual) || steps[failedAt]?.kind === "operation") &&
    !steps.some(({ kind, text }) => kind === "operation" && text.includes(" sets "));
  if (!isUnwritten) return undefined;
  return {
    cause: `The field shows ${actual}, but no replica wrote that value.`,
    fix: `If this is the field's default value, declare \`default: ${actual}\`.`,
  };
}

/** The advice for each fault. It applies only if the run passes without the `event` that injects the fault. */
const ADVICE_BY_FAULT = [
  { fault: "gateway error", event: "drop", fix: "Treat a 503 like a network error, with which this schedule passes." },
  {
    fault: "repeated request",
    event: "repeat",
    fix: "Make the server ignore a request that it has already applied, for example by a request id. Even an idempotent write can undo a later one.",
  },
  {
    fault: "duplicate",
    event: "repeat",
    fix: "If your transport never repeats a message, declare `network: { survivesDuplicates: false }`.",
  },
  {
    fault: "reordering",
    event: "arrive",
    fix: 'If your transport preserves message order, declare `network: { order: "fifo" }`, or "causal" for a relay.',
  },
];

const HARMLESS_REVERT = {
  cause: "No data is lost in this counterexample.",
  fix: "If users may see such a revert, declare `syncChangesView: true`.",
};

const DUPLICATED_BY_CONCURRENT_ACTIONS: LikelyCause = {
  title: "An item shows twice after two concurrent actions",
  cause: "Each action inserted its own copy. If one follows the other, in either order, there is no such copy.",
  fix: "Store each item once, in a map by its id. Move it by setting a rank or a parent, or with a movable list, instead of deleting and inserting it. If copies are acceptable, set `losesNoUpdate` to false.",
};

const STALLED_BY_FUTURE_STAMP: LikelyCause = {
  cause: "They did exchange an edit before another replica wrote with a fast clock.",
  fix: "Refuse a stamp from the future where it first arrives, such as at the server, so that it is never stored or passed on. The writer must then stamp its change again.",
};

/** Diagnoses an application's failure from the faults that it needs, and from the contents of its messages. */
function diagnoseApplication(failure: ConvergeFailure, regionIds: readonly string[]): LikelyCause | undefined {
  const { about, lockedOut, harm, needs = [] } = failure;
  if (failure.oracle === FUTURE_STAMP) return STALLED_BY_FUTURE_STAMP;
  if (lockedOut) return diagnoseLockout(lockedOut, failure, regionIds);
  if (about === DUPLICATED_ITEM) return DUPLICATED_BY_CONCURRENT_ACTIONS;
  const byClock = diagnoseByClock(failure, regionIds[0] === "server");
  if (byClock) return byClock;
  const byNeeds = diagnoseByNeeds(failure, regionIds[0] === "server");
  if (about === TEMPORARY_REVERT) return joinCauses([byNeeds, HARMLESS_REVERT]);
  // A counterexample that is not minimal has many concurrent writes, and some of them tie by chance.
  if (!harm || (harm.fate === "tie" && failure.shrinkingCutShort)) return joinCauses([byNeeds]);
  const traced = describeHarm(harm, regionIds);
  // If the failure needs no fault, omit the generic diagnosis in favour of the one that traces the lost or resurrected
  // value. The generic one advises declaring that the server removes data, which would only hide a resurrected value.
  const isReplaced =
    (traced.fix !== undefined || harm.fate === "resurrected") && needs.every((need) => need.endsWith("()"));
  return { ...joinCauses([isReplaced ? undefined : byNeeds, traced]), title: traced.title };
}

const USE_HYBRID_CLOCK =
  "Order writes by a hybrid logical clock: stamp each with max(Date.now(), the highest stamp seen + 1), and break ties by the replica's id.";

/**
 * Diagnoses the failures in which a wall clock or a logical clock puts writes into the wrong order, or rejects them.
 */
function diagnoseByClock(failure: ConvergeFailure, hasServer: boolean): LikelyCause | undefined {
  const { oracle, needs = [], lostWrite, needsEqualTimes, maxClockSkewMs, harm, syncsBy = [] } = failure;
  if (failure.shrinkingCutShort) return undefined;
  const faults = needs.filter((need) => !need.endsWith("()"));
  const needsOnlySkew = faults.join() === "clock";
  // In a sync protocol, equal times can also hide a change from a cursor, which the traced value then shows.
  if (needsEqualTimes && !harm) {
    return {
      title: "Replicas disagree on two writes with equal timestamps",
      cause: "Two writes happen in the same millisecond. If they are 1 ms apart, the replicas converge.",
      fix: syncsBy.includes("sync") ? undefined : USE_HYBRID_CLOCK,
    };
  }
  if (lostWrite && needsOnlySkew && (oracle === "CALM-RUN" || oracle === "LATER-WRITE-LOST")) {
    return {
      title: "A wall clock decides which write wins",
      cause: `${lostWrite} With correct clocks, it takes effect.`,
      fix: USE_HYBRID_CLOCK,
    };
  }
  if (failure.about === WRONG_POSITION) {
    return {
      title: "An item is inserted in the wrong place",
      cause: "No actions were concurrent. If one replica makes all of them, the item lands where it was inserted.",
      fix: "If stamps order the items, raise the local clock or counter as soon as an item is received.",
    };
  }
  if (lostWrite && faults.length === 0 && oracle === "LATER-WRITE-LOST") {
    return {
      cause: lostWrite,
      fix: `Stamp each write higher than every write that its replica shows: raise the local clock or counter as soon as a write is received.${hasServer ? " If the server is meant to reject such a write, declare `syncChangesView: true`." : ""}`,
    };
  }
  if (oracle === "CRASH" && needsOnlySkew && maxClockSkewMs !== undefined) {
    return {
      title: "It throws under a clock skew that it must tolerate",
      cause: `It throws only if the clocks differ, but they differ by no more than the declared \`maxClockSkewMs\` of ${maxClockSkewMs}.`,
      fix: "If this is a drift guard, make it accept that skew, or declare a smaller one.",
    };
  }
  return undefined;
}

function diagnoseLockout(
  { region, reason }: NonNullable<ConvergeFailure["lockedOut"]>,
  { steps }: ConvergeFailure,
  regionIds: readonly string[],
): LikelyCause {
  const absence = steps.find(({ kind }) => kind === "absence")?.text.split(" for ")[1];
  return {
    title: `The server refused every request of a device${absence ? ` after ${absence}` : ""}`,
    cause: `Even in the final exchange, each request of ${regionIds[region]} is refused (${reason}).`,
    fix:
      absence && reason === "Unauthorized"
        ? "If the session has expired, make sync() sign in again. If you support only shorter absences, declare the longest as `maxOfflineMs`."
        : undefined,
  };
}

function joinCauses(causes: readonly (LikelyCause | undefined)[]): LikelyCause {
  const join = (part: keyof LikelyCause) => causes.flatMap((each) => each?.[part] ?? []).join(" ") || undefined;
  return { cause: join("cause"), fix: join("fix") };
}

function diagnoseByNeeds(failure: ConvergeFailure, hasServer: boolean): LikelyCause | undefined {
  const { needs = [], oracle, steps, shrinkingCutShort } = failure;
  const absence = steps.find(({ kind }) => kind === "absence");
  const backlog = steps.findLast(({ kind }) => kind === "backlog");
  if (oracle === "STALE-STATE") {
    return {
      cause: "A state arrives late or twice, and its merge undoes newer data until a later sync.",
      fix: 'Keep the stamp of everything that you merge, even of a deletion of an unknown row, and ignore older stamps. If states arrive once and in order, declare `network: { order: "fifo", survivesDuplicates: false }`.',
    };
  }
  if (needs.includes("missed backlog")) {
    return {
      cause: `The failure appears after a replica has missed many changes${backlog ? ` (${backlog.text})` : ""}.`,
      fix: "If you limit the number of tombstones or log entries, keep each until every replica has seen it, or make a replica that has missed one reload everything.",
    };
  }
  if (backlog) {
    return {
      cause: `The failure appears after a large backlog (${backlog.text}).`,
      fix: "If you support only smaller backlogs, declare the largest as `maxBacklog`.",
    };
  }
  if (absence && needs.includes("absence") && !shrinkingCutShort) {
    const isRemovalLost = failure.harm?.fate === "resurrected" || failure.harm?.fate === "removal missed";
    const keepRemovals = isRemovalLost
      ? "If you purge tombstones or log entries, make a replica that returns too late reload everything and keep its unsent changes. "
      : "";
    return {
      cause: `The failure requires a long absence: ${absence.text}, which is about the shortest absence that fails.`,
      fix: `${keepRemovals}If you support only shorter absences, declare the longest as \`maxOfflineMs\`.`,
    };
  }
  if (failure.about === LOST_FIELD)
    return { cause: "Two actions were concurrent, and left a row without a field that neither removes by itself." };
  if (oracle === "LOST-DURING-SYNC") {
    return {
      cause:
        "The edit was made while a sync was waiting for the server. Just before or just after that sync, it survives.",
    };
  }
  if (steps.some(({ kind }) => kind === "cache") && !failure.failsWithoutCache) {
    return {
      cause: "The browser answered a request from its HTTP cache, so that request never reached the server.",
      fix: 'Respond with `Cache-Control: no-cache`, or pass `cache: "no-store"` to fetch().',
    };
  }
  if (oracle === "CONCURRENT-LOSS") {
    return {
      cause: "Two actions were concurrent, and one of them was lost.",
      fix: "Merge each field and each item of a list by itself, and keep a number that replicas add to as a counter. If two replicas each create the same nested list or map, one replaces the other, so create it once. If such a loss is acceptable, set `losesNoUpdate` to false, or to the actions that must survive.",
    };
  }
  if (shrinkingCutShort) return undefined;
  if (needs.includes("refusal")) {
    return {
      cause:
        "A replica rejected a message while the clocks differed. It accepts that message once they agree, but nothing sends it again.",
      fix: "If your transport redelivers a message whose handler threw, declare `network: { retriesRejected: true }`. If your clock skew is bounded, declare `maxClockSkewMs`.",
    };
  }
  if (!failsWithoutFaults(failure))
    return ADVICE_BY_FAULT.find(({ fault, event }) => needs.includes(fault) && failure.contrast?.event === event);
  if (oracle !== "SYNC-CHANGED" || failure.about === TEMPORARY_REVERT) return undefined;
  return {
    cause: `Only this replica made changes.${steps.some(({ kind }) => kind === "wait") ? " The failure requires time to pass." : ""}`,
    fix: hasServer ? "If the server is meant to reject or remove data, declare `syncChangesView: true`." : undefined,
  };
}
