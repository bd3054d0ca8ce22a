import { join } from "node:path";
import { makeFolders, writing } from "../../core/storage-error.ts";
import { duration } from "../../core/words.ts";
import { JOURNALS_FOLDER } from "../../history/journal.ts";
import { readStoredHistory } from "../../history/read.ts";
import { freePort } from "../../redis/server.ts";
import type { AppResult } from "../../results/app-schema.ts";
import { nameHarmKind } from "../../results/tested.ts";
import { covers, type FindingKey } from "../../verdict/finding-key.ts";
import { createStudy, type Profile } from "../infer/profile.ts";
import { scriptNames } from "../infer/script-names.ts";
import { judgeApp } from "../judge/judge.ts";
import { jobsOf } from "../plan.ts";
import { readRecord } from "../record/read-record.ts";
import { parseRounds } from "../record/read-round.ts";
import { recoveryBoundMs } from "../trial/recovery-bound.ts";
import { baselineStep } from "./baseline.ts";
import { describeTimeouts, planDefaultTrials } from "./default-faults.ts";
import { playRound, type RoundOptions, type RoundPhase } from "./round.ts";
import { type AppServerOptions, openAppServers } from "./servers.ts";
import type { Step } from "./stage.ts";
import { givenStep, type PlannedTrial, trialStep } from "./steps.ts";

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
/** About how long new workers take to start, in ms. */
const START_MS = 2_000;
/** A trial adds a batch before its fault, with it, as its probe, and to confirm the probe. */
const BATCHES_PER_TRIAL = 4;
/** A run that will take longer says so, and begins with the trials that most often fail. */
const LONG_RUN_MS = 600_000;
/** If such a run has a violation after this time, it starts no further trial. */
const FAILED_RUN_MS = 210_000;

const takesJobs = (trials: readonly PlannedTrial[]): boolean => trials.some(({ aims, graceful }) => aims && !graceful);

function describeLongRun(totalMs: number, { batchMs }: Profile): string {
  const isOfBatch = BATCHES_PER_TRIAL * batchMs > 10 * START_MS;
  const cause = isOfBatch
    ? `, because --start takes ${duration(batchMs * 1e6)}, and each trial runs it up to four times`
    : "";
  const smaller = isOfBatch ? "let --start add fewer jobs, or one job with {id}, or " : "";
  return (
    `This run will take about ${Math.round(totalMs / 60_000)} minutes${cause}. To shorten it, ${smaller}choose trials with --only-faults. ` +
    `If it finds a violation, it starts no trial after the first ${duration(FAILED_RUN_MS * 1e6)}.`
  );
}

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
    let [lastId, round, violations] = [0, 1, 0];
    let scripts: ReadonlyMap<string, string> | undefined;
    let steps: Step[] = [];
    let current: { step: Step; endsAtMs: number } | undefined;
    let batchesMs = 0;
    const msOf = (all: readonly Step[]) => all.reduce((sum, { lastsMs }) => sum + lastsMs + START_MS + batchesMs, 0);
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
          violations,
        );
      },
    };
    async function judgeRound() {
      const { armRounds } = await readStoredHistory(folder);
      const rounds = parseRounds(
        plan,
        armRounds.filter((one) => one.round === 1 || one.round === round),
      );
      const judgement = judgeApp(readRecord(plan, rounds));
      const harms = judgement.harms.filter(({ excuse }) => !excuse);
      const fresh = harms.filter(({ property, kind, trial: { fault } }) => {
        const found = { property, kind: nameHarmKind(kind), faults: fault === null ? [] : [fault] };
        return !options.known?.some((known) => covers(known, found));
      });
      violations += fresh.length;
      return { ...judgement, isAllKnown: harms.length > 0 && fresh.length === 0, events: rounds[0]?.events ?? [] };
    }

    const isBaselineOnly = given?.faults.length === 0;
    const jobs = isBaselineOnly ? jobsOf(plan.work) : Math.min(jobsOf(plan.work), BASELINE_JOBS);
    const study = createStudy();
    const { facts } = await playRound(
      { ...common, round, study, profile: undefined },
      baselineStep(jobs, !isBaselineOnly),
    );
    if (!signal.aborted) options.afterBaseline?.();
    if (signal.aborted || isBaselineOnly)
      return { faultsReason: null, leftOut: isBaselineOnly ? ["recovery (--faults none)"] : [] };
    const baseline = await judgeRound();
    if (baseline.isWrongWhenCalm && !baseline.isAllKnown)
      return { faultsReason: null, leftOut: ["all faults, as it went wrong without them"] };

    const profile = study.profileOf(plan, baseline.events, facts);
    const faultsReason = describeTimeouts(profile, recoveryBoundMs(plan, profile));
    tell(`Nothing went wrong without faults. ${faultsReason}`);
    const { rounds, leftOut } = given
      ? { rounds: [], leftOut: [] as string[] }
      : planDefaultTrials({ ...options, profile, hasPostgres: servers.postgres !== undefined });
    batchesMs = BATCHES_PER_TRIAL * profile.batchMs;
    steps = given ? [givenStep(given.faults, given.lastsMs)] : rounds.map(trialStep);
    const isLong = steps.length > 1 && msOf(steps) > LONG_RUN_MS;
    if (isLong) {
      tell(describeLongRun(msOf(steps), profile));
      steps = rounds.toSorted((a, b) => Number(takesJobs(b)) - Number(takesJobs(a))).map(trialStep);
    }
    const isOverdue = () => isLong && performance.now() - startedMs > FAILED_RUN_MS;
    for (let tries = 1; steps.length > 0 && !signal.aborted && !(violations > 0 && (options.bail || isOverdue())); ) {
      round += 1;
      const { again } = await playRound({ ...common, round, study: undefined, profile }, steps[0]!);
      await judgeRound();
      const isAimedAgain = again !== undefined && tries < MAX_TRIES;
      if (isAimedAgain) tell("Faults that must hit a job found none. So they are aimed again.");
      tries = isAimedAgain ? tries + 1 : 1;
      steps = [...(isAimedAgain ? [again] : []), ...steps.slice(1)];
    }
    if (steps.length > 0 && !signal.aborted) {
      const why = options.bail ? "--bail" : "the run was long and had failed; --only-faults runs them";
      leftOut.push(`${steps.map(({ name }) => name).join(", ")} (${why})`);
    }
    return { faultsReason, leftOut };
  } finally {
    await servers.close();
  }
}
