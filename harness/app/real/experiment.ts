import { join } from "node:path";
import { isInPrivateNetwork } from "../../core/own-servers/private-network.ts";
import { makeFolders, writing } from "../../core/storage-error.ts";
import { JOURNALS_FOLDER } from "../../history/journal.ts";
import { getsPort, jobsOf } from "../../program/plan.ts";
import { freePort } from "../../redis/server.ts";
import type { AppResult } from "../../results/app-schema.ts";
import type { FindingKey } from "../../verdict/finding-key.ts";
import { createStudy, type Profile } from "../infer/profile.ts";
import { scriptNames } from "../infer/script-names.ts";
import { baselineStep } from "./baseline.ts";
import { describeTimeouts, planDefaultTrials, takesJob } from "./default-faults.ts";
import { describeLongRun, FAILED_RUN_MS, forecastEnd } from "./forecast.ts";
import { judgeRound } from "./judge-round.ts";
import { playRound, type RoundOptions, type RoundPhase } from "./round.ts";
import { type AppServerOptions, openAppServers, USUAL_PORT } from "./servers.ts";
import type { Step } from "./stage.ts";
import { givenStep, trialStep } from "./steps.ts";

export interface ExperimentOptions
  extends Omit<AppServerOptions, "workers" | "seed">,
    Pick<
      RoundOptions,
      "plan" | "folder" | "cwd" | "environment" | "database" | "startedAtMonotonicNs" | "onLine" | "signal"
    > {
  /** The default faults that are left out. */
  skipped: readonly string[];
  /** The only default faults that run. Empty: all. */
  only: readonly string[];
  /** True: the first new violation ends the run. */
  bail: boolean;
  /** The numbers of the jobs begin after this one. Default: 0. */
  usedIds?: number | undefined;
  /** The run goes on past these. */
  known?: readonly FindingKey[] | undefined;
  /** An extra port of Redis, for programs with a hard-coded port. Undefined: 6379. 0: none. */
  listen: number | undefined;
  /** Is called after the round without faults. It may abort `signal`. */
  afterBaseline?(): void;
  /** Prints a sentence that stays on the screen. */
  tell(sentence: string): void;
  /** @param endsAtMs when the run will probably end, by `performance.now()`. Undefined: not known yet. */
  onPhase(phase: RoundPhase, endsAtMs: (() => number) | undefined, violations: number): void;
}

/** How many jobs the baseline has, if the run adds them one by one. */
const BASELINE_JOBS = 20;
/** A step whose faults missed their jobs is played at most this often. */
const MAX_TRIES = 3;

/** What the rounds of a run have in common. */
type Common = Omit<RoundOptions, "round" | "study" | "profile" | "onPhase">;
type Outcome = Pick<AppResult, "faultsReason" | "leftOut">;

/** Plays a round without faults, which shows how the program works, and then rounds with faults. The journals have what happened. */
export async function runAppExperiment(options: ExperimentOptions): Promise<Outcome> {
  const { plan, folder } = options;
  const startedMs = performance.now();
  writing(folder, () => makeFolders(join(folder, JOURNALS_FOLDER)));
  const servers = await openAppServers({ ...options, workers: plan.workers, seed: plan.seed });
  try {
    if (options.listen) await servers.serveAt(options.listen);
    if (options.listen === undefined || (isInPrivateNetwork() && options.listen !== USUAL_PORT))
      await servers.serveUsualPort();
    const freePorts = new Set<number>();
    while (getsPort(plan) && freePorts.size < plan.workers) freePorts.add(await freePort("127.0.0.1"));
    let lastId = options.usedIds ?? 0;
    let scripts: ReadonlyMap<string, string> | undefined;
    const common: Common = {
      ...options,
      servers,
      freePorts: [...freePorts],
      nextId: () => ++lastId,
      nameOfScript(hash) {
        scripts ??= scriptNames(options.cwd);
        return scripts.get(hash);
      },
    };
    const baseline = await playBaseline(options, common);
    if ("leftOut" in baseline) return { faultsReason: null, leftOut: baseline.leftOut };
    return await playFaults(options, common, baseline.profile, startedMs);
  } finally {
    await servers.close();
  }
}

/** Resolves with what the baseline shows of the program, or with the reason why no faults follow. */
async function playBaseline(
  options: ExperimentOptions,
  common: Common,
): Promise<{ profile: Profile } | { leftOut: string[] }> {
  const { plan, given, signal } = options;
  const isLastRound = given?.faults.length === 0;
  const jobs = isLastRound ? jobsOf(plan.work) : Math.min(jobsOf(plan.work), BASELINE_JOBS);
  const study = createStudy();
  const onPhase = (phase: RoundPhase) => options.onPhase(phase, undefined, 0);
  const { facts } = await playRound(
    { ...common, round: 1, study, profile: undefined, onPhase },
    baselineStep(jobs, !isLastRound),
  );
  if (!signal.aborted) options.afterBaseline?.();
  if (isLastRound) return { leftOut: ["recovery (--faults none)"] };
  if (signal.aborted) return { leftOut: [] };
  const { hasBaselineFailed, violations, newViolations, baselineEvents } = await judgeRound(options, 1);
  const isAllKnown = violations > 0 && newViolations === 0;
  if (hasBaselineFailed && !isAllKnown) return { leftOut: ["all faults, as it went wrong without them"] };
  return { profile: study.profileOf(plan, baselineEvents, facts) };
}

async function playFaults(
  options: ExperimentOptions,
  common: Common,
  profile: Profile,
  startedMs: number,
): Promise<Outcome> {
  const { plan, bail, tell, signal } = options;
  const faultsReason = describeTimeouts(plan, profile);
  tell(`Nothing went wrong without faults. ${faultsReason}`);
  const { steps, leftOut, isLong } = planSteps(options, profile, common.servers.postgres !== undefined);
  let violations = 0;
  let tries = 1;
  const isOverdue = () => isLong && performance.now() - startedMs > FAILED_RUN_MS;
  const endsEarly = () => violations > 0 && (bail || isOverdue());
  for (let round = 2; steps.length > 0 && !signal.aborted && !endsEarly(); round++) {
    const endsAtMs = forecastEnd(steps, profile.batchMs);
    const onPhase = (phase: RoundPhase) => options.onPhase(phase, endsAtMs, violations);
    const { again } = await playRound({ ...common, round, study: undefined, profile, onPhase }, steps.shift()!);
    violations += (await judgeRound(options, round)).newViolations;
    if (again !== undefined && tries < MAX_TRIES) {
      tell("Some faults need a job that is under way, and found none. So they are tried again.");
      steps.unshift(again);
      tries += 1;
    } else tries = 1;
  }
  if (steps.length > 0 && !signal.aborted) {
    const why = bail ? "--bail" : "the run was long and had failed; --only-faults runs them";
    leftOut.push(`${steps.map(({ name }) => name).join(", ")} (${why})`);
  }
  return { faultsReason, leftOut };
}

/** The steps with faults, in their order. A long run is announced, and begins with the trials that most often fail. */
function planSteps(
  options: ExperimentOptions,
  profile: Profile,
  hasPostgres: boolean,
): { steps: Step[]; leftOut: string[]; isLong: boolean } {
  const { given, tell } = options;
  if (given) return { steps: [givenStep(given.faults, given.lastsMs)], leftOut: [], isLong: false };
  const { rounds, leftOut } = planDefaultTrials({ ...options, profile, hasPostgres });
  const steps = rounds.map(trialStep);
  const notice = describeLongRun(steps, profile.batchMs);
  if (notice === undefined) return { steps, leftOut, isLong: false };
  tell(notice);
  const likeliestFirst = rounds.toSorted((a, b) => Number(b.some(takesJob)) - Number(a.some(takesJob)));
  return { steps: likeliestFirst.map(trialStep), leftOut, isLong: true };
}
