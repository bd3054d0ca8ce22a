import { basename } from "node:path";
import type { PlannedTrial } from "../../contracts/lock-plan.ts";
import type { Scenario } from "../../contracts/scenario.ts";
import { listJournalFiles } from "../../history/journal.ts";
import { readHistoryFiles } from "../../history/read.ts";
import { isSameFailureTrial, judgeFailureTrials } from "../judge-trials.ts";

const MAX_ATTEMPTS = 3;

/**
 * Plans a retry of each extra failure test (trial) that failed to produce the situation it was meant to test. Locks
 * that have already failed are skipped.
 * @param trials all trials that have run, with retries after their first attempts
 * @param folder the run folder, which still has their event journals
 */
export async function planInconclusiveTrialRetries(
  trials: readonly PlannedTrial[],
  folder: string,
  scenarios: readonly Scenario[],
): Promise<PlannedTrial[]> {
  const rounds = trials.flatMap(({ plan }) => plan.rounds.map(({ round }) => round));
  const files = listJournalFiles(folder).filter((file) =>
    rounds.some((round) => basename(file).startsWith(`round${round}-`)),
  );
  const judged = judgeFailureTrials(trials, (await readHistoryFiles(files, false)).armRounds, { scenarios });
  const failedLocks = new Set(judged.flatMap(({ result }) => (result.verdict === "broke" ? result.arm : [])));
  return judged
    .filter(({ doubts, result }) => doubts.length > 0 && !failedLocks.has(result.arm))
    .filter(({ trial }) => trials.filter((other) => isSameFailureTrial(trial, other)).length < MAX_ATTEMPTS)
    .map(({ trial: { scenario, plan } }, index) => {
      const round = Math.max(...rounds) + index + 1;
      return { scenario, plan: { ...plan, rounds: plan.rounds.map((each) => ({ ...each, round })) }, isRepeat: true };
    });
}
