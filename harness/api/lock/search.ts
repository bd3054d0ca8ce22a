import { causeInSchedule } from "../../../reports/documents/explore.ts";
import type { LockPlan, PlannedTrial } from "../../contracts/lock-plan.ts";
import { shellQuote } from "../../core/config/option.ts";
import { messageOf } from "../../core/errors.ts";
import type { Explored } from "../../lock/explore/explore.ts";
import { explore } from "../../lock/explore/explore.ts";
import { planOf } from "../../lock/explore/play.ts";
import type { MatrixLock } from "../../lock/matrix/cells.ts";
import { turnsOf } from "../../lock/run/run.ts";
import type { ExploredLock } from "../../results/lock-schema.ts";
import { gravestDefectsFirst, lockTextIn, subjectOf } from "../explore/explore.ts";
import type { CommandIo } from "../io.ts";
import type { Run } from "../run.ts";

export interface Search {
  /** Waits for the end of the search, and returns the trials to run on real processes. */
  trials(): Promise<readonly PlannedTrial[]>;
  /** Ends the search, and returns its findings and the trials that ran. */
  end(): Promise<Searched>;
}

interface Searched {
  explored: ExploredLock[];
  trials: PlannedTrial[];
  warnings: string[];
  /** Why the run cannot pass, as sentences. */
  doubts: string[];
}

/** How long the search may go on after the rounds. It takes longer only on a very busy machine. */
const SEARCH_GOES_ON_MS = 120_000;

/**
 * Searches the user's own locks in virtual time while the rounds run. Real processes meet only a few faults, but the
 * search tries hundreds. At the end, its findings are replayed on the real servers.
 */
export function searchOwnLocks(
  ownLocks: readonly MatrixLock[],
  plan: LockPlan,
  run: Run<"lock">,
  io: CommandIo,
): Search {
  const over = new AbortController();
  const signal = AbortSignal.any([io.signal, over.signal]);
  const found: Searched = { explored: [], trials: [], warnings: [], doubts: [] };
  const turns = turnsOf(plan);
  const lastRound = turns.at(-1)?.round.round ?? 0;
  const roundsMs = turns.reduce((sum, turn) => sum + turn.plan.roundMs, 0);
  const timeMs = Math.max(LEAST_SEARCH_MS, (SEARCH_PART * roundsMs) / ownLocks.length);
  const searching = (async () => {
    for (const lock of ownLocks) {
      try {
        const { explored, trials, doubt, warnings } = await exploreShortly(lock, {
          seed: plan.seed,
          checks: plan.checks,
          timeMs,
          run,
          cwd: io.cwd,
          signal,
        });
        found.explored.push(explored);
        found.warnings.push(...warnings.map((warning) => `${lock.name} in virtual time: ${warning}`));
        if (doubt) found.doubts.push(doubt);
        for (const trial of trials) found.trials.push(numbered(trial, lastRound + found.trials.length + 1));
      } catch (error) {
        if (io.signal.aborted) return;
        // A lock that cannot be simulated is judged without the search. But a busy machine must not hide a mistake.
        (over.signal.aborted ? found.doubts : found.warnings).push(
          `${lock.name} was not tried in virtual time: ${messageOf(error)}`,
        );
      }
    }
  })();
  let played: PlannedTrial[] = [];
  return {
    async trials() {
      const timer = setTimeout(() => over.abort(new Error("the machine was too busy.")), SEARCH_GOES_ON_MS);
      await searching;
      clearTimeout(timer);
      played = found.trials;
      return played;
    },
    async end() {
      over.abort(new Error("the run ended before."));
      await searching;
      return { ...found, trials: played };
    },
  };
}

/** The trial as a round of this run. */
const numbered = ({ plan, ...trial }: PlannedTrial, round: number): PlannedTrial => ({
  ...trial,
  plan: { ...plan, rounds: plan.rounds.map((each) => ({ ...each, round })) },
});

/**
 * The processor time of the search: this share of the time of the rounds, but at least LEAST_SEARCH_MS for each lock.
 */
const SEARCH_PART = 1 / 6;
const LEAST_SEARCH_MS = 5_000;
/** How many defects of a lock are then played on real processes. Each takes a few seconds. */
const MAX_PLAYED = 3;
const LONGEST_TRIAL_MS = 15_000;

/**
 * A mistake that the result mentions, but that does not fail the run. The simplest locks do not check how long the
 * acquire took, and a reply that comes after the lease is rare. `harness explore` and the matrix do count it.
 */
const ONLY_MENTIONED = "validity: dead grant";

/** Runs a short search, and returns the plans that reproduce its findings on real processes. */
async function exploreShortly(
  lock: MatrixLock,
  {
    seed,
    checks,
    timeMs,
    run,
    cwd,
    signal,
  }: Pick<LockPlan, "seed" | "checks"> & { timeMs: number; run: Run<"lock">; cwd: string; signal: AbortSignal },
): Promise<{ explored: ExploredLock; trials: PlannedTrial[] } & Pick<Explored, "doubt" | "warnings">> {
  const subject = await subjectOf(lock, checks);
  const { tried, defects, doubt, warnings } = await explore(subject, {
    seed,
    budget: { timeMs },
    // The workers need the other cores.
    cores: 1,
    signal,
    supervisor: await run.supervisor(),
    isBrief: true,
  });
  const mistakes = new Map<string, PlannedTrial>();
  for (const { inherent, tag, findings, schedule } of gravestDefectsFirst(defects)) {
    const { title } = causeInSchedule(findings);
    if (inherent || mistakes.has(title)) continue;
    mistakes.set(title, { scenario: "virtual-time", plan: planOf(schedule, subject), defect: { tag, title } });
  }
  return {
    explored: {
      arm: lock.name,
      schedules: tried.schedules,
      mistakes: [...mistakes.keys()],
      command: `npx harness explore --lock ${shellQuote(lockTextIn(lock, cwd))} --seed ${seed}`,
    },
    trials: [...mistakes.values()]
      .filter(({ defect, plan }) => defect?.tag !== ONLY_MENTIONED && plan.roundMs <= LONGEST_TRIAL_MS)
      .slice(0, MAX_PLAYED),
    doubt,
    warnings,
  };
}
