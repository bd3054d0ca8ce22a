// The entry points of `harness converge`. `runConverge` tests each CRDT of a plan with random schedules, with an
// exhaustive search, or as a deliberately broken mutant (`--zoo`), and combines the results into a verdict. `runReplay`
// reruns a stored counterexample.

import { resolveDistFile } from "../core/folders.ts";
import { type Warning, warning, warningAbout } from "../verdict/warnings.ts";
import { installVersions } from "./adapter/load-adapter.ts";
import type { ConvergeProgress, ConvergeRun, CrdtRun, RunContext } from "./crdt-run.ts";
import { coverageOf } from "./crdt-run.ts";
import { eventsIn } from "./format-1.ts";
import { countShardSchedules } from "./merge-shards.ts";
import { convergeDefaults } from "./options.ts";
import { applyPlanDefaults, type CrdtRef, type PartialConvergePlan, type PlanWithDefaults } from "./plan.ts";
import { type AnyContent, generatorOf } from "./replay-file.ts";
import { runExhaustive } from "./run-exhaustive.ts";
import type { Counterexample } from "./search/counterexample.ts";
import { Campaign, type CampaignReport } from "./threads/campaign.ts";
import { cutShortWarnings, describeFailures } from "./threads/failures.ts";
import { limitOutput } from "./threads/output.ts";
import {
  longerDeadlineMs,
  type ReplicaThread,
  type StartThread,
  startInCallersThread,
  startWorkerThread,
} from "./threads/replica-thread.ts";
import { MAX_REGIONS } from "./threads/replica-worker.ts";
import { judgeOutcome } from "./verdict.ts";
import { BrokenThread } from "./world/heartbeat.ts";
import { listRegionIds } from "./world/region.ts";

export interface ConvergeOptions extends PartialConvergePlan {
  /**
   * Which thread runs the replicas with `threads: 0`.
   * - `caller` (default): the caller's thread, which cannot handle a signal until the current step returns.
   * - `worker`: a worker thread, so that a signal is handled even if a step never returns.
   */
  unguarded?: "caller" | "worker";
  /** Stops the run early. The failures found so far are still reported. */
  signal?: AbortSignal;
  onProgress?: (progress: ConvergeProgress) => void;
  /** Called with each CRDT's result as soon as its search ends. */
  onDone?: (run: CrdtRun) => void;
  /** Whether the user has marked any of this CRDT's failures as known, with `harness accept`. */
  hasKnownFindings?: (crdt: string) => boolean;
}

/**
 * Runs CRDTs through random schedules, or through all short schedules, and reports the failures.
 * @throws UsageError if a module gives no adapter, or a search would take too long
 * @throws UnavailableError if a package that an adapter needs is not installed
 */
export async function runConverge(options: ConvergeOptions): Promise<ConvergeRun> {
  const { signal, onProgress, onDone, hasKnownFindings, unguarded = "caller", ...asked } = options;
  const plan = applyPlanDefaults(asked);
  await installVersions(plan.crdts);
  const startedMs = performance.now();
  const context: RunContext = {
    plan,
    startThread: startThreadFor(plan, unguarded),
    signal,
    onProgress,
    onDone,
    hasKnownFindings,
  };
  const runs = plan.mode === "zoo" ? await runZoo(context) : await runOneByOne(context);
  return {
    mode: plan.mode,
    seed: plan.seed,
    threads: plan.threads,
    ...judgeOutcome(runs, plan),
    crdts: runs.map(({ crdt }) => crdt),
    warnings: runs.flatMap(({ warnings }) => warnings),
    durationMs: performance.now() - startedMs,
    files: Object.assign({}, ...runs.map(({ files }) => files)),
  };
}

function startThreadFor(
  { threads, stepDeadlineMs, index }: PlanWithDefaults,
  unguarded: "caller" | "worker",
): StartThread {
  if (threads === 0 && unguarded === "caller") return startInCallersThread;
  const passOutput = index === undefined ? limitOutput() : undefined;
  return ({ hasLongerDeadline, hasUsualStack } = {}) => {
    if (threads === 0) return startWorkerThread(undefined, undefined, hasUsualStack);
    const deadlineMs = hasLongerDeadline ? longerDeadlineMs(stepDeadlineMs) : stepDeadlineMs;
    return startWorkerThread(deadlineMs, passOutput, hasUsualStack);
  };
}

async function runOneByOne(context: RunContext): Promise<CrdtRun[]> {
  const { plan, signal } = context;
  const run = plan.mode === "exhaustive" ? runExhaustive : runFuzz;
  const runs: CrdtRun[] = [];
  for (const [number, ref] of plan.crdts.entries()) {
    if (signal?.aborted) break;
    try {
      const done = await run(ref, number, context);
      runs.push(done);
      context.onDone?.(done);
    } catch (error) {
      if (!isInterruption(error, signal)) throw error;
      break;
    }
  }
  return runs;
}

/**
 * Runs one CRDT through random schedules until a limit is reached.
 * @param number the index of the CRDT in the plan
 */
async function runFuzz(
  ref: CrdtRef,
  number: number,
  { plan, startThread, signal, onProgress, hasKnownFindings }: RunContext,
): Promise<CrdtRun> {
  const { index, shard, timeMs, crdts } = plan;
  const schedules = plan.schedules === undefined ? undefined : countShardSchedules(plan.schedules, shard);
  const own: PlanWithDefaults =
    index === undefined ? { ...plan, schedules } : { ...plan, shard: { index, count: 1 }, schedules: 1, threads: 1 };
  const report = await new Campaign(ref, own, {
    startThread,
    signal,
    hasKnownFindings: hasKnownFindings?.(ref.name),
    onProgress: (progress) =>
      onProgress?.({ crdt: ref.name, number, of: crdts.length, ...progress, timeMs, schedulesInAll: schedules }),
  }).run();
  const run = crdtRunOf(ref, plan, report);
  if (index === undefined) run.crdt.schedulesAsked = schedules;
  return run;
}

/** Converts the report of a random search into the CRDT's entry in the run result. */
function crdtRunOf(ref: CrdtRef, plan: PlanWithDefaults, report: CampaignReport): CrdtRun {
  const { facts, coverage, counts, broken, elapsedMs, speeds } = report;
  const missesSkew = readsSystemClock(ref, report) && facts.dependsOnClocks;
  const assumptions = missesSkew
    ? [...facts.assumptions, `${describeSystemClock(ref)} If time decides no conflict, declare \`conflict: "any"\`.`]
    : facts.assumptions;
  const regions = plan.regions ?? MAX_REGIONS;
  const schedules = coverage.schedules + broken;
  const { failed, failures, files } = describeFailures(ref, plan, report.failures, counts);
  return {
    crdt: {
      name: ref.name,
      regions,
      regionIds: report.facts.regionIds?.slice(0, regions + 1) ?? listRegionIds(ref).slice(0, regions),
      schedules,
      ...coverageOf({ ...facts, assumptions }, coverage),
      schedulesPerSecond: elapsedMs > 0 ? Math.round((schedules / elapsedMs) * 1_000) : 0,
      elapsedMs,
      failed,
      failures,
      speeds: [...speeds],
      costs: report.costs,
    },
    files,
    warnings: [
      ...[...report.facts.warnings, ...(report.warnings ?? [])].map((text) => warningAbout(ref.name, text)),
      ...warningsOf(ref, report),
      ...cutShortWarnings(ref, failures),
    ],
    interrupted: report.interrupted,
    wasStarved: report.wasStarved,
  };
}

/** Only the user's own modules count, because the libraries behind some built-in CRDTs call `Date.now` internally. */
const readsSystemClock = ({ path }: CrdtRef, { readsClock }: CampaignReport): boolean =>
  readsClock && !path.startsWith(resolveDistFile("workloads"));

const describeSystemClock = ({ name }: CrdtRef): string =>
  `${name} reads the system clock (Date.now), which is the same for all replicas. Clock skew was therefore not tested. Use context.clock.now().`;

function warningsOf(ref: CrdtRef, report: CampaignReport): Warning[] {
  const { broken, interrupted, facts } = report;
  const warnings: Warning[] = [];
  if (readsSystemClock(ref, report) && !facts.dependsOnClocks)
    warnings.push(warning("converge: system clock", describeSystemClock(ref)));
  if (broken > 0 && !interrupted) {
    const what = `${broken} schedule${broken === 1 ? "" : "s"}`;
    const text = `${ref.name}: ${what} hung or crashed their thread, so their remaining steps were not tested.`;
    warnings.push(warning("converge: hung schedules", text));
  }
  return warnings;
}

/**
 * Runs `--zoo`: searches each deliberately broken CRDT (mutant), with all slow checks enabled, until an expected check
 * fails or the limit is reached. Each mutant uses one thread, so that the reported number of schedules to detection is
 * exact.
 */
async function runZoo(context: RunContext): Promise<CrdtRun[]> {
  const { plan, startThread, onProgress } = context;
  // Stops the concurrent searches of the other broken CRDTs if one search throws.
  const failure = new AbortController();
  const signal = context.signal === undefined ? failure.signal : AbortSignal.any([context.signal, failure.signal]);
  const runs: CrdtRun[] = new Array(plan.crdts.length);
  const waiting = [...plan.crdts.entries()];
  const startedMs = performance.now();
  const work = async () => {
    // Reuse one thread for all of this worker's broken CRDTs, because starting a thread takes longer than detecting
    // most of their bugs.
    const thread = new ReusedThread(startThread);
    try {
      for (let next = waiting.shift(); next !== undefined && !signal.aborted; next = waiting.shift()) {
        const [number, ref] = next;
        runs[number] = await runMutant(ref, plan, thread, signal);
        context.onDone?.(runs[number]);
        const { crdt } = runs[number];
        const done = runs.filter(Boolean);
        onProgress?.({
          phase: "zoo",
          crdt: ref.name,
          number,
          of: plan.crdts.length,
          elapsedMs: performance.now() - startedMs,
          schedules: done.reduce((sum, run) => sum + run.crdt.schedules, 0),
          schedulesPerSecond: crdt.schedulesPerSecond,
          failed: done.filter((run) => run.crdt.mutant?.killed).length,
        });
      }
    } catch (error) {
      if (isInterruption(error, signal)) return;
      failure.abort();
      throw error;
    } finally {
      await thread.end();
    }
  };
  const works = await Promise.allSettled(Array.from({ length: Math.max(1, plan.threads) }, work));
  for (const each of works) if (each.status === "rejected") throw each.reason;
  return runs.filter(Boolean);
}

async function runMutant(
  ref: CrdtRef,
  plan: PlanWithDefaults,
  thread: ReusedThread,
  signal: AbortSignal,
): Promise<CrdtRun> {
  const facts = await thread.facts(ref, plan);
  const { start: startThread } = thread;
  const report = await new Campaign(
    ref,
    { ...plan, threads: 1 },
    { startThread, stopAt: facts.caughtBy, signal },
  ).run();
  const killer = report.failures.find(({ counterexample }) => facts.caughtBy.includes(counterexample.oracle));
  const run = crdtRunOf(ref, plan, { ...report, failures: killer === undefined ? report.failures : [killer] });
  run.crdt.mutant = {
    ...facts,
    killed: killer !== undefined,
    oracle: killer?.counterexample.oracle ?? null,
    schedulesUntilFound: killer === undefined ? null : killer.index + 1,
    shrunkTo: killer?.counterexample.eventsAfter ?? null,
  };
  return run;
}

/** A worker thread that consecutive searches share. It stays open when a search closes its pool. */
class ReusedThread {
  private readonly startThread: StartThread;
  private thread: ReplicaThread | undefined;

  constructor(startThread: StartThread) {
    this.startThread = startThread;
  }

  async facts(ref: CrdtRef, plan: PlanWithDefaults): Promise<{ wrongThought: string; caughtBy: string[] }> {
    const thread = await this.start();
    const { broken } = await thread.call("open", ref, plan);
    return { wrongThought: broken?.wrongThought ?? "", caughtBy: [...(broken?.caughtBy ?? [])] };
  }

  readonly start: StartThread = async () => {
    this.thread ??= await this.startThread();
    const { thread } = this;
    return {
      call: (name, ...args) =>
        thread.call(name, ...args).catch(async (error: unknown) => {
          if (error instanceof BrokenThread) {
            await thread.close();
            if (this.thread === thread) this.thread = undefined;
          }
          throw error;
        }),
      stop: () => thread.stop(),
      close: async () => {},
    };
  };

  async end(): Promise<void> {
    await this.thread?.close();
  }
}

/**
 * Whether `error` is just the signal's abort reason, thrown because the run was interrupted before it had any results.
 */
function isInterruption(error: unknown, signal: AbortSignal | undefined): boolean {
  return signal?.aborted === true && error === signal.reason;
}

export interface RunReplayOptions {
  /**
   * 1 (default) replays in a worker thread. 0 replays in the caller's thread, where a hung step cannot be interrupted.
   */
  threads?: 0 | 1 | undefined;
  /** The timeout after which a step counts as hung. Default: 5 s. */
  stepDeadlineMs?: number | undefined;
}

/**
 * Replays a stored counterexample against the current code of the CRDT `ref`. The result's `oracle` is the name of the
 * failed check, or "" if all checks pass.
 * @throws UsageError if the module exports no adapter, or the adapter lacks something that the steps use
 */
export async function runReplay(
  ref: CrdtRef,
  counterexample: AnyContent,
  { threads = 1, stepDeadlineMs = convergeDefaults.stepDeadlineMs }: RunReplayOptions = {},
): Promise<Counterexample> {
  await installVersions([ref]);
  const thread = threads === 0 ? await startInCallersThread() : await startWorkerThread(stepDeadlineMs);
  const { seed, index, regions, all } = counterexample;
  const events = "steps" in counterexample ? counterexample.steps.length : eventsIn(counterexample);
  try {
    const oracles = all ? "all" : "tiers";
    const generator = generatorOf(counterexample);
    await thread.call("open", ref, {
      ...applyPlanDefaults({ crdts: [ref], seed, regions, oracles, index }),
      generator,
    });
    const recording = "steps" in counterexample ? counterexample : await thread.call("recordIntegers", counterexample);
    return await thread.call("replayRecording", recording);
  } catch (error) {
    if (!(error instanceof BrokenThread)) throw error;
    return {
      oracle: "CRASH",
      eventsBefore: events,
      eventsAfter: events,
      steps: [],
      failedAt: error.event,
      region: 0,
      expected: "it returns",
      actual: `the adapter ${error.message}`,
    };
  } finally {
    await thread.close();
  }
}
