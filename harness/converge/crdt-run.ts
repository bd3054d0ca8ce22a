// The input and output types for testing one CRDT, shared by the random search, the exhaustive search and `--zoo`.

import type { Status } from "../results/common-schema.ts";
import type { ConvergeCrdt, ConvergeResult } from "../results/converge-schema.ts";
import type { Warning } from "../verdict/warnings.ts";
import { VISIBLE_ACTIONS } from "./assumptions.ts";
import type { PlanWithDefaults } from "./plan.ts";
import { GARBAGE_COLLECTION, LATE_JOINER } from "./properties.ts";
import type { CounterexampleFile, ReplayContent } from "./replay-file.ts";
import type { Counterexample } from "./search/counterexample.ts";
import type { StartThread } from "./threads/replica-thread.ts";
import type { AdapterFacts } from "./threads/replica-worker.ts";
import type { Coverage } from "./world/coverage.ts";

/** The outcome of a `harness converge` run: the verdict, the results per CRDT, and the counterexample files. */
export interface ConvergeRun extends Pick<ConvergeResult, "properties" | "leftOut" | "limits" | "baseline"> {
  mode: PlanWithDefaults["mode"];
  seed: number;
  threads: number;
  status: Status;
  statusReason: string;
  crdts: ConvergeCrdt[];
  warnings: Warning[];
  durationMs: number;
  /** The counterexample files, keyed by the path in each failure's `file` property. */
  files: Record<string, CounterexampleFile>;
}

/** The outcome for one CRDT. */
export interface CrdtRun {
  crdt: ConvergeCrdt;
  files: Record<string, ReplayContent>;
  warnings: Warning[];
  interrupted: boolean;
  /** True if the search got too little CPU time to support a verdict. */
  wasStarved?: boolean;
}

/** Converts a search's coverage counters into the result fields that report what was tested. */
export function coverageOf(facts: AdapterFacts, coverage: Coverage) {
  const { evidence } = coverage;
  // A joiner that caught up from broadcasts that Holdfast replayed may fail a run, but does not count towards a pass.
  const skipsJoiners =
    evidence.has("broadcasts replayed to a late joiner") ||
    (evidence.has("skipped joiners") && !evidence.has("late joiners"));
  const visible = coverage.visibleActions.union(new Set(facts.settledActions));
  const skipsCollection = facts.offers.includes(GARBAGE_COLLECTION) && coverage.deepSchedules === 0;
  const skipped = [
    ...(skipsJoiners ? ["a replica that joins late (add sync)"] : []),
    ...(skipsCollection ? [`${GARBAGE_COLLECTION}: no schedule counted tombstones`] : []),
  ];
  return {
    events: coverage.total,
    histogram: coverage.histogram(),
    sometimes: coverage.sometimesCounts(facts.sometimes),
    alwaysRefused: coverage.alwaysRefused().filter((kind) => !facts.knownRefusals.includes(kind)),
    writesWaitFor: facts.writesWaitFor,
    untested: [...facts.untested],
    switchedOff: [...facts.switchedOff],
    assumptions: facts.assumptions.length > 0 ? [...facts.assumptions] : undefined,
    // Omit the properties that never got checked. For example, only a sample of schedules checks garbage collection.
    offers: facts.offers.filter(
      (name) => (name !== GARBAGE_COLLECTION || !skipsCollection) && (name !== LATE_JOINER || !skipsJoiners),
    ),
    evidence: {
      ...Object.fromEntries([...evidence].sort()),
      ...(facts.actions && {
        actions: Object.fromEntries(facts.actions.map((name) => [name, coverage.actions.has(name)])),
        [VISIBLE_ACTIONS]: Object.fromEntries(facts.actions.map((name) => [name, visible.has(name)])),
      }),
    },
    reached: coverage.reached,
    limits: coverage.limits.length > 0 ? coverage.limits : undefined,
    agreement: coverage.agreement,
    leftOut: skipped.length > 0 ? [...(facts.leftOut ?? []), ...skipped] : facts.leftOut && [...facts.leftOut],
    writesLate: facts.writesLate || undefined,
  } satisfies Partial<ConvergeCrdt>;
}

export interface RunContext {
  plan: PlanWithDefaults;
  startThread: StartThread;
  /** Stops the run early. The failures found so far are still reported. */
  signal: AbortSignal | undefined;
  onProgress: ((progress: ConvergeProgress) => void) | undefined;
  onDone?: ((run: CrdtRun) => void) | undefined;
  hasKnownFindings?: ((crdt: string) => boolean) | undefined;
}

export interface ConvergeProgress {
  phase: "fuzz" | "zoo" | "exhaustive" | "shrink";
  crdt: string;
  /** The zero-based index of the CRDT being tested. `of` is the total number of CRDTs. */
  number: number;
  of: number;
  elapsedMs: number;
  /** The time limit for this CRDT, if there is one. */
  timeMs?: number | undefined;
  schedules: number;
  /** The number of schedules to run for this CRDT. Undefined if the search has only a time limit. */
  schedulesInAll?: number | undefined;
  schedulesPerSecond: number;
  failed: number;
  /** A counterexample that has just been shrunk and confirmed. */
  found?: Counterexample | undefined;
}
