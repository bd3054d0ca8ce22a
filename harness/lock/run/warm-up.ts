// Warms up the workers that measure performance. V8 needs several seconds of load to optimize a lock and its client,
// so the workers run rounds that no figure counts, and then stay for the rounds that are measured.

import { rmSync } from "node:fs";
import { join } from "node:path";
import { makeFolders, withStorageErrors } from "../../core/storage-error.ts";
import { JOURNALS_FOLDER, storeHistory } from "../../history/journal.ts";
import { readStoredHistory } from "../../history/read.ts";
import { describeCrash } from "../benchmark/crashes.ts";
import type { StandingWorkers } from "../long-run/standing-workers.ts";
import { collectRoundMeasurements } from "../result/round-facts.ts";
import { type PlannedArmRound, startWorkersForRound, type WorkerSetup } from "./planned-rounds.ts";
import { type EarlyEnd, runRealRound } from "./real-round.ts";

const CLOSED_LOOP_ROUND_MS = 1_000;
const MAX_CLOSED_LOOP_ROUNDS = 8;
/** A fixed rate does not show when the code is warm, so its warm-up has a fixed length. */
const FIXED_RATE_MS = 3_000;
/** The rate is steady once two rounds in a row have not exceeded the best earlier one by this factor. */
const STEADY_FACTOR = 1.03;

export function isSteady(rates: readonly number[]): boolean {
  const [earlier, latest] = [rates.slice(0, -2), rates.slice(-2)];
  return earlier.length > 0 && Math.max(...latest) <= STEADY_FACTOR * Math.max(...earlier);
}

/** Does nothing if all of the round's workers have run before. A very short run gets a short warm-up. */
export async function warmUpWorkers(
  armRound: PlannedArmRound,
  standing: StandingWorkers,
  setup: WorkerSetup & EarlyEnd,
): Promise<void> {
  const { plan, arm } = armRound;
  if (standing.hasWorkers(arm.name, plan.workers)) return;
  if (plan.load.kind === "open") {
    await playUncounted(shorten(armRound, Math.min(FIXED_RATE_MS, plan.roundMs)), standing, setup);
    return;
  }
  const maxRounds = Math.min(MAX_CLOSED_LOOP_ROUNDS, (2 * plan.roundMs * plan.rounds.length) / CLOSED_LOOP_ROUND_MS);
  const short = shorten(armRound, Math.min(CLOSED_LOOP_ROUND_MS, plan.roundMs));
  const cycles: number[] = [];
  while (cycles.length < maxRounds && !isSteady(cycles) && !setup.signal.aborted)
    cycles.push(await playUncounted(short, standing, setup));
}

function shorten({ plan, round, ...armRound }: PlannedArmRound, roundMs: number): PlannedArmRound {
  const arrivals = round.arrivals.filter(({ atUs }) => atUs < 1_000 * roundMs);
  return { ...armRound, plan: { ...plan, roundMs }, round: { ...round, arrivals } };
}

/** Returns the round's number of cycles. Of its history, only the crashes are kept. */
async function playUncounted(
  armRound: PlannedArmRound,
  standing: StandingWorkers,
  setup: WorkerSetup & EarlyEnd,
): Promise<number> {
  const { runId, startedAtMonotonicNs } = setup;
  const folder = join(setup.temporaryFolder, "warm-up");
  withStorageErrors(folder, () => makeFolders(join(folder, JOURNALS_FOLDER)));
  try {
    const workers = startWorkersForRound(armRound, { ...setup, folder });
    workers.broken.catch(setup.breakOff);
    await runRealRound(armRound, { ...setup, folder, workers, onPhase() {} });
    await storeHistory(folder, { runId, startedAt: new Date().toISOString(), startedAtMonotonicNs });
    const [played] = (await readStoredHistory(folder)).armRounds;
    for (const { op, outcome, detail } of played?.events ?? [])
      if (op === "worker" && outcome === "crashed")
        standing.noteCrash({ arm: armRound.arm.name, benchmark: "warm-up", error: describeCrash(detail) });
    return played ? collectRoundMeasurements(played, armRound.plan).cycles : 0;
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
}
