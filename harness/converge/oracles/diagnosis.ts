import type { ConvergeFailure, ConvergeStep } from "../../results/converge-schema.ts";
import { describeHarm } from "./harm-texts.ts";
import { NOT_REPEATABLE, TEMPORARY_REVERT, WRONG_POSITION } from "./registry.ts";

export interface LikelyCause {
  /** A headline for the failure, if one is known that is more specific than the failed check's title. */
  title?: string | undefined;
  /** One sentence that states the cause, as far as the counterexample proves it. */
  cause: string;
  /** The suggested fix. Absent if the counterexample does not show what to change. */
  fix?: string | undefined;
}

/**
 * Infers a failure's cause from its counterexample. Every step that survives shrinking is necessary, so a remaining restart or clock
 * jump is part of the cause. Returns undefined for most merge bugs, because different causes produce the same steps.
 */
export function diagnose(failure: ConvergeFailure, regionIds: readonly string[] = []): LikelyCause | undefined {
  if (failure.needs) return diagnoseApplication(failure, regionIds);
  const needed = failure.shrinkingCutShort ? [] : failure.steps;
  for (const rule of failure.oracle === "CRASH" ? CRASH_RULES : RULES) {
    const diagnosis = rule(failure, needed);
    if (diagnosis) return diagnosis;
  }
  return undefined;
}

/**
 * Recognizes one pattern of failure, and returns its cause.
 * @param needed the steps that shrinking has proved necessary
 */
type Rule = (failure: ConvergeFailure, needed: readonly ConvergeStep[]) => LikelyCause | false | undefined;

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

const seenByOracle: Rule = ({ oracle }) => Object.hasOwn(CAUSE_BY_ORACLE, oracle) && CAUSE_BY_ORACLE[oracle];

const earlyAcknowledgement: Rule = (_, needed) => {
  const write = needed.find(({ acknowledges }) => acknowledges !== undefined)?.acknowledges;
  if (write === undefined) return undefined;
  const cause = `The server acknowledged the write of step ${write + 1}`;
  return needed.some(({ kind, region }) => kind === "restore" && region === 0)
    ? {
        cause: `${cause}, and was then restored from a backup without it.`,
        fix: "If the server is never restored from an old backup, declare `survivesOldBackups: false`.",
      }
    : {
        cause: `${cause}, and lost it in a restart.`,
        fix: "Acknowledge a write only after save() includes it, and make load() restore it.",
      };
};

const overlappingCalls: Rule = (_, needed) =>
  needed.some(({ overlaps }) => overlaps) && {
    cause: "The failure happens only when the two calls overlap.",
  };

const copiedSave: Rule = (_, needed) =>
  needed.some(({ kind }) => kind === "copy") && {
    cause: "The failure requires a saved state that is loaded under another id.",
  };

const clockNotSaved: Rule = ({ oracle, steps, failedAt }) =>
  oracle === "HLC-REGRESSED" &&
  steps[failedAt]?.kind === "restart" && {
    cause: "After the restart, the clock is behind the last timestamp that it issued.",
  };

/**
 * Diagnoses a write that is lost after a clock jump. Requires a single write, so that losing a timestamp conflict cannot be the
 * explanation.
 */
const lostAfterClockStep: Rule = ({ oracle, steps, failedAt }, needed) => {
  const kinds = needed.map(({ kind }) => kind);
  const isAlone = kinds.filter((kind) => kind === "operation").length === 1 && kinds.includes("clock");
  if (!isAlone || (oracle !== "LOST-UPDATE" && oracle !== "ADD-LOST")) return undefined;
  if (steps[failedAt]?.kind === "restart")
    return { cause: "load() drops the write, but only after a wall clock has jumped." };
  return (
    steps[failedAt]?.kind === "deliver" && {
      cause: "receive() accepts the message and drops its write, but only after a wall clock has jumped.",
      fix: 'If receive() deliberately rejects a timestamp that is too far ahead, make it return "CLOCK_DRIFT", so that the message is sent again.',
    }
  );
};

const changedByRestart: Rule = ({ oracle, steps, failedAt }, needed) => {
  const restarts = [steps[failedAt], ...needed].some((step) => step?.kind === "restart");
  if (!restarts && oracle !== "LIVE-RELOAD") return undefined;
  return {
    cause: "A replica that was saved and loaded behaves differently from one that was not.",
  };
};

const undeclaredDefault: Rule = ({ fieldType, expected, actual, steps, failedAt, valueAtStart = "" }) =>
  (fieldType === "register" || fieldType === "map") &&
  expected.endsWith(" is (absent)") &&
  (valueAtStart.includes(actual) || steps[failedAt]?.kind === "operation") &&
  !steps.some(({ kind, text }) => kind === "operation" && text.includes(" sets ")) && {
    cause: `The field shows ${actual}, but no replica wrote that value.`,
    fix: `If this is the field's default value, declare \`default: ${actual}\`.`,
  };

const withoutMerge: Rule = ({ steps, failedAt, region }) =>
  failedAt < steps.length &&
  steps.every((step) => step.region !== region || (step.kind === "operation" && !step.overlaps)) && {
    cause: "The replica has only applied its own operations.",
    fix: "Look at apply() and value(): no merge, message or save is involved.",
  };

const secondDelivery: Rule = ({ steps, failedAt, fieldType }) => {
  const { received, region } = steps[failedAt] ?? {};
  const before = steps.slice(0, failedAt).findLast((step) => step.region === region && step.value !== undefined);
  const isRepeated = received !== undefined && before?.received?.number === received.number && !before.refused;
  if (!isRepeated || fieldType === undefined) return undefined;
  return {
    cause: `The value was correct after message m${received.number}, but wrong after that message was delivered again.`,
    fix: "Make receive() idempotent: remember which operations were applied, or merge by taking the maximum.",
  };
};

const tie: Rule = ({ oracle, fieldType }, needed) => {
  const [one, other, ...more] = needed.filter(({ kind }) => kind === "operation").map(({ clock }) => clock);
  const isTie = one?.l !== undefined && one.l === other?.l && one.c === other.c && more.length === 0;
  const differs = oracle === "DIVERGED" || oracle === "NOT-COMMUTATIVE";
  if (!isTie || !differs || (fieldType !== "register" && fieldType !== "map")) return undefined;
  return { cause: `Both writes have the timestamp (${one.l}, ${one.c}).` };
};

const cutTo32Bits: Rule = ({ fieldType, expected, actual }) => {
  const [right, shown] = [expected, actual].map((text) => Number(/-?\d+$/.exec(text)?.[0]));
  if (fieldType !== "counter" || right === shown || (right! - shown!) % 2 ** 32 !== 0 || shown === 0) return undefined;
  return {
    cause: "The sum is wrong by a multiple of 2^32.",
    fix: "Look for a 32-bit integer, or an operator such as `|` that truncates numbers to 32 bits.",
  };
};

const RULES: readonly Rule[] = [
  seenByOracle,
  overlappingCalls,
  copiedSave,
  earlyAcknowledgement,
  clockNotSaved,
  undeclaredDefault,
  lostAfterClockStep,
  changedByRestart,
  cutTo32Bits,
  withoutMerge,
  secondDelivery,
  tie,
];

const loadAfterClockStep: Rule = ({ actual }, needed) =>
  actual.startsWith("load() threw") &&
  needed.some(({ kind }) => kind === "clock") && { cause: "load() throws only after a wall clock has jumped." };

const undeclaredGuard: Rule = ({ actual }, needed) =>
  /^(receive|apply)\(\) threw .*(drift|skew|clock|future)/i.test(actual) &&
  needed.some(({ kind }) => kind === "clock") && {
    cause: "The exception is thrown only after a wall clock has jumped.",
    fix: "If the exception deliberately rejects excessive clock drift, declare `hlc` with its limit as `maxDriftMs`, or return CLOCK_DRIFT instead.",
  };

const CRASH_RULES: readonly Rule[] = [loadAfterClockStep, undeclaredGuard];

/**
 * Maps the fault in an application's counterexample to the likely cause that the report prints. Most entries suggest no fix, because
 * shrinking shows that a fault is required, but not how the code mishandles it. The texts for overlapping calls and reordering do not
 * claim that the failure requires them, because they can be side effects of other steps.
 */
const CAUSE_BY_FAULT: Readonly<Record<string, LikelyCause>> = {
  overlap: { cause: "In this counterexample, two calls overlap." },
  restart: { cause: "This counterexample requires a restart." },
  "server restart": { cause: "This counterexample requires a server restart." },
  restore: { cause: "This counterexample requires a server that is restored from a backup." },
  loss: { cause: "This counterexample requires a lost message." },
  "gateway error": {
    cause: "It fails with a 503 response, but not with a network error.",
    fix: "Treat a 503 like a network error.",
  },
  offline: { cause: "This counterexample requires a device that is offline." },
  "repeated request": {
    cause: "This counterexample requires a request that arrives twice.",
    fix: "Make the server ignore a request that it has already applied, for example by a request id. Even an idempotent write can undo a later one.",
  },
  duplicate: {
    cause: "This counterexample requires a message that arrives twice.",
    fix: "If your transport never repeats a message, declare `network: { survivesDuplicates: false }`.",
  },
  clock: {
    cause: "This counterexample requires clock skew, or a clock that jumps back.",
    fix: "If your clock skew is bounded, declare `maxClockSkewMs`.",
  },
  reordering: {
    cause: "In this counterexample, a message overtakes an earlier one.",
    fix: 'If your transport preserves message order, declare `network: { order: "fifo" }`, or "causal" for a relay.',
  },
};

/** Diagnoses an application's failure from the faults that its counterexample requires, and from the contents of its messages. */
function diagnoseApplication(failure: ConvergeFailure, regionIds: readonly string[]): LikelyCause | undefined {
  const { about, lockedOut, harm, needs = [] } = failure;
  if (lockedOut) return diagnoseLockout(lockedOut, failure, regionIds);
  const byClock = diagnoseByClock(failure, regionIds[0] === "server");
  if (byClock) return byClock;
  const byNeeds = diagnoseByNeeds(failure, regionIds[0] === "server");
  const byMessages = diagnoseByMessages(failure);
  if (!harm || about === TEMPORARY_REVERT) return joinCauses([byNeeds, byMessages]);
  const traced = describeHarm(harm, regionIds);
  if (byMessages && harm.fate === "upload lost" && harm.isAmbiguous) return joinCauses([byNeeds, byMessages]);
  // If the failure needs no fault, omit the generic diagnosis in favour of the one that traces the lost or resurrected value. The
  // generic one advises declaring that the server removes data, which would only hide a resurrected value.
  const isReplaced =
    (traced.fix !== undefined || harm.fate === "resurrected") && needs.every((need) => need.endsWith("()"));
  return { ...joinCauses([isReplaced ? undefined : byNeeds, traced])!, title: traced.title };
}

const USE_HYBRID_CLOCK =
  "Order writes by a hybrid logical clock: stamp each with max(Date.now(), the highest stamp seen + 1), and break ties by the replica's id.";

/** Diagnoses the failures in which a wall clock or a logical clock puts writes into the wrong order, or rejects them. */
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

function joinCauses(causes: readonly (LikelyCause | undefined)[]): LikelyCause | undefined {
  const join = (part: keyof LikelyCause): string => causes.flatMap((each) => each?.[part] ?? []).join(" ");
  return join("cause") ? { cause: join("cause"), fix: join("fix") || undefined } : undefined;
}

function diagnoseByMessages({ oracle, about, steps }: ConvergeFailure): LikelyCause | undefined {
  if (about === TEMPORARY_REVERT)
    return {
      cause: "No data is lost in this counterexample.",
      fix: "If users may see such a revert, declare `syncChangesView: true`.",
    };
  if (
    oracle === "DIVERGED" &&
    steps.some(({ kind, refused }) => kind === "exchange" && refused && refused !== "Not Found")
  )
    return { cause: "A message is refused even in the final exchange." };
  return undefined;
}

function diagnoseByNeeds(failure: ConvergeFailure, hasServer: boolean): LikelyCause | undefined {
  const { needs = [], oracle, steps, eventsAfter, shrinkingCutShort } = failure;
  const absence = steps.find(({ kind }) => kind === "absence");
  const backlog = steps.find(({ kind }) => kind === "backlog");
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
  if (oracle === "CONCURRENT-LOSS" && failure.about !== undefined)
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
      fix: "Merge each field by itself, and keep a number that replicas add to as a counter. If such a loss is acceptable, set `losesNoUpdate` to false, or to the actions that must survive.",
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
  const isDeclared = (name: string): boolean => name === "clock" && failure.maxClockSkewMs !== undefined;
  const faults = needs.flatMap((name) =>
    isDeclared(name) ? { cause: CAUSE_BY_FAULT[name]!.cause } : (CAUSE_BY_FAULT[name] ?? []),
  );
  if (faults.length > 0) return joinCauses(faults);
  if (oracle === "DIVERGED" && eventsAfter <= 1) return { cause: "The failure occurs without any conflict or fault." };
  if (oracle === "CALM-RUN")
    return { cause: "The failure depends only on when the syncs run, not on a conflict or a fault." };
  if (oracle !== "SYNC-CHANGED" || failure.about === TEMPORARY_REVERT) return undefined;
  return {
    cause: `Only this replica made changes.${steps.some(({ kind }) => kind === "wait") ? " The failure requires time to pass." : ""}`,
    fix: hasServer ? "If the server is meant to reject or remove data, declare `syncChangesView: true`." : undefined,
  };
}
