// Finds the assumptions about the program that the verdict depends on, by recomputing the verdict with each one
// negated.

import { shellQuote } from "../../core/config/option.ts";
import { formatMilliseconds } from "../../core/words.ts";
import type { AppPlan } from "../../service/plan.ts";
import { type AppEvent, listMarks } from "../../service/record/events.ts";
import type { Assumption } from "../../verdict/property.ts";
import type { Guess } from "../infer/guess.ts";
import { computeVerdict } from "../judge/judge.ts";
import type { AppRecord, ViolationEvent } from "../judge/record.ts";
import { listRoundJobs, measureRecovery } from "../judge/recovery.ts";

/**
 * The facts recorded in a run, together with the assumptions that were made to interpret them, and access to the raw
 * events.
 */
export interface RecordWithAssumptions<Seen extends ViolationEvent = ViolationEvent> extends AppRecord<Seen> {
  guesses: readonly Guess[];
  eventsOf(trial: number): readonly AppEvent[];
}

/**
 * Lists the assumptions that affect the verdict, for the report. `readAgain` reinterprets the same events under other
 * assumptions.
 */
export function findAssumptions(
  plan: AppPlan,
  record: RecordWithAssumptions,
  readAgain: (plan: AppPlan) => AppRecord,
): Assumption[] {
  const guesses = new Map(record.guesses.toReversed().map((guess) => [guess.name, guess]));
  const decisive = [...guesses.values()].flatMap(({ name, isAssumed, evidence }) => {
    if (plan.assume?.[name] !== undefined) return [];
    const opposite = readAgain({ ...plan, assume: { ...plan.assume, [name]: !isAssumed } });
    const changes = listVerdictChanges(record, opposite);
    if (changes.length === 0) return [];
    const override = `--assume ${shellQuote(`${isAssumed ? "no-" : ""}${name}`)}`;
    return { name, message: `${evidence} Otherwise ${changes.join(", and ")}.`, override };
  });
  return [...decisive, ...findNeededDeadlineExtensions(record), ...listLostRowAssumptions(record)];
}

/**
 * Reports the assumption that a job still waiting in a table was lost, for a stored run that did not advance the clocks
 * to check.
 */
function listLostRowAssumptions(record: AppRecord): Assumption[] {
  if (record.hasOwnBound || !record.ledger.some(({ inRow }) => inRow)) return [];
  const losses = computeVerdict(record).harms.filter(({ kind, excuse }) => kind === "lost" && !excuse);
  const unit = losses.flatMap(({ units }) => units).find(({ inRow }) => inRow);
  if (!unit?.inRow) return [];
  const { id, sharesWith = id } = record.trials[unit.trial]!;
  const boundMs = record.trials[sharesWith]?.healing?.boundMs;
  if (boundMs === undefined) return [];
  const message = `A job in ${unit.inRow.tables.join(", ")} was not redelivered within ${formatMilliseconds(boundMs)}. It was counted as lost, because no SQL statement showed a longer timeout.`;
  return [{ name: "abandoned-row", message, override: "--recover-within" }];
}

const WHAT_IF_PHRASE_BY_VERDICT = {
  held: "would pass",
  violated: "would be violated",
  "not tested": "would be inconclusive",
};

/**
 * Describes which checks would have another result if an assumption were negated. A passing check that merely appears
 * or disappears is ignored.
 */
function listVerdictChanges(record: AppRecord, opposite: AppRecord): string[] {
  const readStates = (read: AppRecord) =>
    new Map(computeVerdict(read).properties.map(({ name, state }) => [name, state]));
  const [now, otherwise] = [readStates(record), readStates(opposite)];
  return [...new Set([...now.keys(), ...otherwise.keys()])].flatMap((name) => {
    const state = otherwise.get(name);
    if ((now.get(name) ?? "held") === (state ?? "held")) return [];
    return `"${name}" ${state ? WHAT_IF_PHRASE_BY_VERDICT[state] : "would not be tested"}`;
  });
}

/**
 * Lists the heuristic extensions of the recovery deadline without which the program would have failed, so that the
 * report can disclose them.
 */
function findNeededDeadlineExtensions({ trials, ledger, eventsOf }: RecordWithAssumptions): Assumption[] {
  const used = new Map<string, Assumption>();
  for (const { id, round, healing, tolerated } of trials) {
    const recoveryMs = healing && measureRecovery(healing, listRoundJobs({ ledger, trials }, { round }));
    if (!healing || tolerated || typeof recoveryMs !== "number" || recoveryMs > healing.boundMs) continue;
    const { knownBoundMs = Infinity, allowances, backlogAllowance } = listMarks(eventsOf(id), "healing")[0]!.detail;
    const neededMs = Math.max(recoveryMs, listMarks(eventsOf(id), "attempt")[0]?.detail.standstillMs ?? 0);
    let allowedMs = knownBoundMs;
    for (const { name, evidence, ms } of backlogAllowance && neededMs > healing.boundMs
      ? [backlogAllowance]
      : allowances) {
      if (neededMs <= allowedMs) break;
      allowedMs += ms;
      const waited = `Work stalled for ${formatMilliseconds(neededMs)} after a fault`;
      const message = `${evidence} ${waited}, which would otherwise violate "recovery".`;
      if (!used.has(name)) used.set(name, { name, message, override: "--recover-within" });
    }
  }
  return [...used.values()];
}
