import { join } from "node:path";
import { makeFolders, writing } from "../core/storage-error.ts";
import { JOURNALS_FOLDER } from "../history/journal.ts";
import { readStoredHistory } from "../history/read.ts";
import { freePort } from "../redis/server.ts";
import type { AppResult } from "../results/app-schema.ts";
import { verdictOf } from "../verdict/verdict.ts";
import { calmStep } from "./calm.ts";
import { judgeApp } from "./judge.ts";
import { jobsOf } from "./plan.ts";
import { createStudy } from "./profile.ts";
import { recoveryBoundMs } from "./recovery.ts";
import { playRound, type RoundOptions, type RoundPhase } from "./round.ts";
import { scriptNames } from "./script-names.ts";
import { type AppServerOptions, openAppServers } from "./servers.ts";
import type { Step } from "./stage.ts";
import { defaultSteps, givenStep, reasonOf } from "./steps.ts";

export interface ExperimentOptions
  extends Omit<AppServerOptions, "workers" | "seed">,
    Pick<RoundOptions, "plan" | "folder" | "cwd" | "environment" | "startedAtMonotonicNs" | "onLine" | "signal"> {
  /** The default faults that are left out. */
  skipped: readonly string[];
  /** An extra port of Redis, for programs with a hard-coded port. Undefined: 6379. 0: none. */
  listen: number | undefined;
  /** Prints a sentence that stays on the screen. */
  tell(sentence: string): void;
  /** @param endsAtMs when the run will probably end, by `performance.now()`. Undefined: not known yet. */
  onPhase(phase: RoundPhase, endsAtMs: (() => number) | undefined): void;
}

/** How many jobs the calm round has, if the run adds them one by one. */
const CALM_JOBS = 20;
/** A step whose faults missed their jobs is played at most this often. */
const MAX_TRIES = 3;
/** Once a property is violated, no step begins that would end later than this after the start, in ms. */
const USUAL_LIMIT_MS = 240_000;
/** About how long new workers take to start, in ms. */
const START_MS = 3_000;

/**
 * Plays a round without faults, which shows how the program works, and then rounds with faults. The journals have what happened.
 */
export async function runAppExperiment(
  options: ExperimentOptions,
): Promise<Pick<AppResult, "faultsReason" | "leftOut">> {
  const { plan, folder, given, tell, signal } = options;
  const startedMs = performance.now();
  writing(folder, () => makeFolders(join(folder, JOURNALS_FOLDER)));
  const servers = await openAppServers({ ...options, workers: plan.workers, seed: plan.seed });
  try {
    if (options.listen === undefined) await servers.serveUsualPort();
    else if (options.listen > 0) await servers.serveAt(options.listen);
    const freePorts = new Set<number>();
    while (plan.http && freePorts.size < plan.workers) freePorts.add(await freePort("127.0.0.1"));
    let [lastId, round] = [0, 1];
    let scripts: ReadonlyMap<string, string> | undefined;
    let steps: Step[] = [];
    let current: { step: Step; endsAtMs: number } | undefined;
    const msOf = (all: readonly Step[]) => all.reduce((sum, { lastsMs }) => sum + lastsMs + START_MS, 0);
    const common = {
      ...options,
      servers,
      freePorts: [...freePorts],
      nextId: () => ++lastId,
      nameOfScript(hash: string) {
        scripts ??= scriptNames(options.cwd);
        return scripts.get(hash);
      },
      onPhase(phase: RoundPhase) {
        const { step } = phase;
        if (current?.step !== step) current = { step, endsAtMs: performance.now() + msOf([step]) };
        const [{ endsAtMs }, later] = [current, steps.slice(steps.indexOf(step) + 1)];
        options.onPhase(
          phase,
          steps.length === 0 ? undefined : () => Math.max(endsAtMs, performance.now() + START_MS) + msOf(later),
        );
      },
    };
    const hasFailed = async () =>
      verdictOf(judgeApp(plan, (await readStoredHistory(folder)).armRounds).properties) === "failed";

    const isCalmOnly = given?.faults.length === 0;
    const jobs = isCalmOnly ? jobsOf(plan.work) : Math.min(jobsOf(plan.work), CALM_JOBS);
    const study = createStudy();
    const calm = await playRound({ ...common, round, study, profile: undefined, producerUsesRedis: false }, [
      calmStep(jobs),
    ]);
    if (signal.aborted || isCalmOnly)
      return { faultsReason: null, leftOut: isCalmOnly ? ["recovery (--faults none)"] : [] };
    const { armRounds } = await readStoredHistory(folder);
    // Faults would add nothing to a violation without them, and would prove nothing if the jobs cannot be told apart.
    const { findings, jobs: calmJobs } = judgeApp(plan, armRounds);
    if (findings.length + calmJobs.twice > 0)
      return { faultsReason: null, leftOut: ["all faults, as it went wrong without them"] };

    const profile = study.profileOf(armRounds[0]?.events ?? [], { workers: plan.workers, idleKinds: calm.idleKinds });
    const reason = reasonOf(profile, recoveryBoundMs(plan, profile));
    tell(`Nothing went wrong without faults. ${reason}`);
    const { steps: all, leftOut } = given
      ? { steps: [givenStep(given.faults, given.lastsMs)], leftOut: [] as string[] }
      : defaultSteps({ ...options, ...calm, profile });
    steps = all;
    const { producerUsesRedis } = calm;
    for (let tries = 1; steps.length > 0 && !signal.aborted; ) {
      const next = steps as [Step, ...Step[]];
      if (performance.now() - startedMs + msOf(next.slice(0, 1)) > USUAL_LIMIT_MS && (await hasFailed())) break;
      round += 1;
      const played = await playRound({ ...common, round, study: undefined, profile, producerUsesRedis }, next);
      if (played.outcome === "missed" && tries++ < MAX_TRIES)
        tell("Faults that must hit a job found none. So they are aimed again.");
      else steps = steps.slice(played.steps);
    }
    if (steps.length > 0 && !signal.aborted)
      leftOut.push(`${steps.map(({ name }) => name).join(", ")} (the run had failed, and its time was up)`);
    return { faultsReason: reason, leftOut };
  } finally {
    await servers.close();
  }
}
