// What the run of each CRDT gets and gives. Random schedules, the exhaustive search and the zoo all use these types.

import type { Status } from "../results/common-schema.ts";
import type { ConvergeCrdt, ConvergeResult } from "../results/converge-schema.ts";
import type { DecidedPlan } from "./plan.ts";
import { GARBAGE_COLLECTION, LATE_JOINER } from "./properties.ts";
import type { CounterexampleFile, ReplayContent } from "./replay-file.ts";
import type { Counterexample } from "./search/counterexample.ts";
import type { StartThread } from "./threads/replica-thread.ts";
import type { AdapterFacts } from "./threads/replica-worker.ts";
import type { Coverage } from "./world/coverage.ts";

/** What was run and found: the converge part of a result, and the replay files that belong to it. */
export interface ConvergeRun
  extends Pick<ConvergeResult, "properties" | "leftOut" | "limits" | "assumptions" | "baseline"> {
  mode: DecidedPlan["mode"];
  seed: number;
  threads: number;
  status: Status;
  statusReason: string;
  crdts: ConvergeCrdt[];
  warnings: string[];
  durationMs: number;
  /** The replay files, by the name in `file` of a failure. */
  files: Record<string, CounterexampleFile>;
}

/** The outcome for one CRDT. */
export interface CrdtRun {
  crdt: ConvergeCrdt;
  files: Record<string, ReplayContent>;
  warnings: string[];
  interrupted: boolean;
  /** True: the machine was too busy for a verdict. */
  wasStarved?: boolean;
}

/** The fields of a result that say what was tested. */
export function coverageOf(facts: AdapterFacts, coverage: Coverage) {
  const skipsJoiners = coverage.evidence.has("skipped joiners") && !coverage.evidence.has("late joiners");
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
    // Only deep schedules count tombstones, and a single schedule or an exhaustive search may have none.
    offers: facts.offers.filter(
      (name) => (name !== GARBAGE_COLLECTION || !skipsCollection) && (name !== LATE_JOINER || !skipsJoiners),
    ),
    evidence: {
      ...Object.fromEntries([...coverage.evidence].sort()),
      ...(facts.actions && {
        actions: Object.fromEntries(facts.actions.map((name) => [name, coverage.actions.has(name)])),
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
  plan: DecidedPlan;
  startThread: StartThread;
  /** Aborted: what was found so far is kept. */
  signal: AbortSignal | undefined;
  onProgress: ((progress: ConvergeProgress) => void) | undefined;
  onDone?: ((run: CrdtRun) => void) | undefined;
  hasKnownFindings?: ((crdt: string) => boolean) | undefined;
}

export interface ConvergeProgress {
  phase: "fuzz" | "zoo" | "exhaustive" | "shrink";
  crdt: string;
  /** Number of this CRDT, from 0, and how many there are. */
  number: number;
  of: number;
  elapsedMs: number;
  /** The time limit for this CRDT, if there is one. */
  timeMs?: number | undefined;
  schedules: number;
  /** The number of schedules for this CRDT. Undefined: only time limits the run. */
  schedulesInAll?: number | undefined;
  schedulesPerSecond: number;
  failed: number;
  /** A counterexample that has just been shrunk and confirmed. */
  found?: Counterexample | undefined;
}
