import { join } from "node:path";
import type { PlannedFault } from "../contracts/fault.ts";
import { formatDurationMs } from "../core/config/units.ts";
import { makeFolders, writing } from "../core/storage-error.ts";
import { faultWindows } from "../history/fault-windows.ts";
import { JOURNALS_FOLDER } from "../history/journal.ts";
import { readStoredHistory } from "../history/read.ts";
import { indexRound } from "../history/round-index.ts";
import { judgeApp, troubleRound } from "./judge.ts";
import { effectsOf, repeatedJobs } from "./locks.ts";
import { jobsOf } from "./plan.ts";
import { playRound, type RoundOptions, type RoundPhase } from "./round.ts";
import { type AppServerOptions, openAppServers } from "./servers.ts";
import { calmFacts, MAX_WAIT_MS, planTrouble, type Trouble } from "./trouble.ts";

export interface ExperimentOptions
  extends Omit<AppServerOptions, "workers" | "seed">,
    Pick<
      RoundOptions,
      "plan" | "folder" | "cwd" | "environment" | "startedAtMonotonicNs" | "onLine" | "tell" | "signal"
    > {
  /** The faults that the user named, and their total duration in ms. Undefined: the calm round decides the faults. */
  given: { faults: readonly PlannedFault[]; lastsMs: number } | undefined;
  /** An extra port of Redis, for programs with a hard-coded port. Undefined: 6379. 0: none. */
  listen: number | undefined;
  /** Turns the text of a fault plan into planned faults. */
  expand(trouble: Trouble): Promise<readonly PlannedFault[]>;
  onPhase(round: number, phase: RoundPhase): void;
}

interface Decided {
  faults: readonly PlannedFault[];
  /** Why the faults last as long as they do. null: the user chose them, or there were none. */
  reason: string | null;
}

/** How many jobs the first round has, if the run adds them one by one. */
const CALM_JOBS = 20;
/** If nothing happens for this time in the first round, in ms, it ends, even if work is left. */
const CALM_PATIENCE_MS = 15_000;
/** The length of the first round, in ms, for a program that finds its work by itself and never ends. */
const OPEN_END_MS = 8_000;

/** How often the round with faults may be repeated. It is repeated if the faults hit only idle copies. */
const MAX_REPEATS = 1;

/**
 * Plays a round without faults, which shows how long the locks of the program last, and then one with faults. Returns what was decided for the
 * faults. The journals have what happened.
 */
export async function runAppExperiment(options: ExperimentOptions): Promise<Decided> {
  const { plan, folder, given, expand, tell, signal, onPhase } = options;
  writing(folder, () => makeFolders(join(folder, JOURNALS_FOLDER)));
  const servers = await openAppServers({ ...options, workers: plan.workers, seed: plan.seed });
  const workLocks = new Set<string>();
  const places = { open: new Set<string>(), done: new Set<string>() };
  const allJobs = jobsOf(plan.work);
  const play = (
    round: number,
    phase: Pick<
      RoundOptions,
      "awaited" | "known" | "jobs" | "firstId" | "faults" | "troubleMs" | "endsStops" | "patienceMs" | "openEndMs"
    >,
  ) => playRound({ ...options, ...phase, servers, round, workLocks, places, onPhase: (now) => onPhase(round, now) });
  try {
    if (options.listen === undefined) await servers.serveUsualPort();
    else if (options.listen > 0) await servers.serveAt(options.listen);
    const isCalmOnly = given?.faults.length === 0;
    const calmJobs = isCalmOnly ? allJobs : Math.min(allJobs, CALM_JOBS);
    await play(1, {
      awaited: calmJobs,
      known: [],
      jobs: calmJobs,
      firstId: 1,
      faults: [],
      troubleMs: 0,
      endsStops: false,
      patienceMs: CALM_PATIENCE_MS,
      openEndMs: OPEN_END_MS,
    });
    const [calmRound] = (await readStoredHistory(folder)).armRounds;
    const events = calmRound?.events ?? [];
    if (signal.aborted || isCalmOnly || repeatedJobs(events).length > 0) return { faults: [], reason: null };

    const calm = calmFacts(events);
    workLocks.clear();
    // A leader holds its lock all the time, so this lock does not show that a job runs.
    for (const { name, ofJobs, granted } of calm.locks)
      if (ofJobs && !(calm.isLed && granted === 1)) workLocks.add(name);
    tell(`Without faults: ${calm.jobs} jobs in ${formatDurationMs(Math.round(calm.workedMs))}, none of them twice.`);
    const trouble = planTrouble(
      { ...calm, jobs: allJobs || calm.jobs },
      { workers: plan.workers, ownsRedis: servers.node.owned },
    );
    if (!given) tell(trouble.reason);
    const { faults, lastsMs } = given ?? { faults: await expand(trouble), lastsMs: trouble.lastsMs };
    const redeliveryMs = (calm.leaseMs ?? 0) + 2 * calm.recheckMs;
    for (let tries = 0; ; tries++) {
      const firstId = calmJobs + 1 + tries * allJobs;
      await play(2 + tries, {
        awaited: allJobs || calm.jobs,
        known:
          plan.work.from === "command"
            ? [...new Set(effectsOf(events).flatMap(({ job }) => job ?? []))]
            : Array.from({ length: allJobs }, (_, index) => `${firstId + index}`),
        jobs: allJobs,
        firstId,
        faults,
        troubleMs: lastsMs,
        endsStops: !given,
        // Instead of waiting for longer, the run changes the times in Redis.
        patienceMs: (redeliveryMs > MAX_WAIT_MS ? 0 : redeliveryMs) + CALM_PATIENCE_MS,
        openEndMs: redeliveryMs + OPEN_END_MS,
      });
      if (given || signal.aborted || tries === MAX_REPEATS) break;
      const { armRounds } = await readStoredHistory(folder);
      const { findings, isWorthAnotherTry } = judgeApp(plan, armRounds);
      const happened = faultWindows(indexRound(troubleRound(armRounds)!));
      const isMissed =
        happened.length < faults.length / 2 || !happened.some(({ effects }) => effects.worker === "stopped");
      if (findings.length > 0 || !(isWorthAnotherTry || isMissed)) break;
      tell("The faults came when they could do no harm. So they come once more.");
    }
    return { faults, reason: given ? null : trouble.reason };
  } finally {
    await servers.close();
  }
}
