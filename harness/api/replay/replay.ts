import { existsSync, readFileSync, statSync } from "node:fs";
import { basename, dirname, join, resolve } from "node:path";
import { causeOfDefect } from "../../../reports/documents/explore.ts";
import { awaitsCommand, type PlannedFault, parseTargets } from "../../contracts/fault.ts";
import { type LockPlan, parseLockPlan } from "../../contracts/lock-plan.ts";
import type { ModuleRef } from "../../contracts/module-ref.ts";
import type { ConvergeRun } from "../../converge/crdt-run.ts";
import { convergeOptions } from "../../converge/options.ts";
import { type ConvergePlan, parseConvergePlan } from "../../converge/plan.ts";
import { parseReplayFile, type ReplayFile } from "../../converge/replay-file.ts";
import { runReplay } from "../../converge/run-converge.ts";
import type { Counterexample } from "../../converge/search/counterexample.ts";
import { REGION_IDS } from "../../converge/world/region.ts";
import { flag, type OptionValues, shellQuote } from "../../core/config/option.ts";
import { impossible, UsageError } from "../../core/errors.ts";
import { networkFaults } from "../../faults/proxy/network/registry.ts";
import { faultNamed } from "../../faults/registry.ts";
import { lockOptions } from "../../lock/options.ts";
import { completeFault, mistakesOfFault } from "../../lock/plan/stored-fault.ts";
import { NO_CONTROL } from "../../lock/result/status.ts";
import { topologyNamed } from "../../redis/topologies/shapes.ts";
import { tagOf } from "../../results/causes.ts";
import type { LockResult } from "../../results/lock-schema.ts";
import { defectFile, PLAN_FILE, RESULT_FILE, readResult } from "../../results/store.ts";
import { kindOfPlan, readStoredPlan } from "../../results/stored-document.ts";
import { beginConverge, type ConvergeRequest, convergeResult, superviseAdapters } from "../converge/run.ts";
import type { CommandIo } from "../io.ts";
import { refuseNotSimulated } from "../lock/request.ts";
import { recordAndReport } from "../run.ts";
import { findRunFolder, lastingPath, namesFile } from "../stored-run.ts";
import { crdtOfCounterexample, findWorkload, loadJob, loadLock, type WorkloadKind } from "../workloads.ts";

export const { emitTest } = convergeOptions;
export const { redis, redisBin, runtime, allowFaultsOnExternal, virtual } = lockOptions;
export const real = flag({
  group: "Servers",
  summary: "Run a defect of harness explore on a real Redis, and say whether it happens there, too",
});

/** A defect that `harness explore` found. */
interface FoundDefect {
  tag: string;
  title: string;
  /** Every lock has this limit. */
  inherent: boolean;
}

/** The defect that this plan shows. Undefined: `harness explore` did not write the plan. */
export function defectOf(path: string): FoundDefect | undefined {
  if (!/^defect-\d+\.json$/.test(basename(path)) || !existsSync(join(dirname(path), RESULT_FILE))) return undefined;
  const result = readResult(dirname(path));
  if (result.kind !== "explore") return undefined;
  const defect = result.defects.find(({ file }) => file === basename(path));
  return defect && { tag: defect.tag, title: causeOfDefect(result, defect).title, inherent: defect.inherent };
}

/** The result with the defect as its first finding, so that the headline names it. The plan of a defect never has a control. */
export function aboutDefect(result: LockResult, { tag }: FoundDefect): LockResult {
  return {
    ...result,
    findings: result.findings.toSorted((a, b) => Number(tagOf(b) === tag) - Number(tagOf(a) === tag)),
    statusReason: result.statusReason.replace(NO_CONTROL, "A replay plays only one schedule, so it cannot pass."),
  };
}

/** Says whether the defect happened again. If it did not, says why, and what to do. */
export function outcomeOf({ tag, title }: FoundDefect, result: LockResult, plan: LockPlan): string {
  const where = result.simulated ? "in virtual time" : "on real processes and a real Redis";
  if (result.findings.some((finding) => tagOf(finding) === tag))
    return `It happens ${result.simulated ? "again" : `${where}, too`}: ${title}.`;
  const missed = result.faults.filter(({ injectedAtMs }) => injectedAtMs === null).map(({ id }) => id);
  const why = faultsOf(plan).some((fault) => missed.includes(fault.id) && awaitsCommand(fault))
    ? " A fault did not happen, because the lock did not send the command that it waits for."
    : result.simulated
      ? ""
      : " If the lock is unchanged, it may happen in another run, because real delays vary.";
  return (
    `In this run, the defect did not happen ${where}: ${title}.${why} ` +
    "To check a changed lock, run the regression test of the defect, or search again with `harness explore`."
  );
}

/** Whether a file is a counterexample, and not a plan. Its first bytes show this. */
export function isCounterexample(path: string): boolean {
  try {
    return (
      statSync(path).isFile() && /"schema":\s*"harness\.counterexample\//.test(readFileSync(path, "utf8").slice(0, 200))
    );
  } catch {
    return false;
  }
}

/** Reads the stored plan of a lock run. @throws UsageError or UnavailableError if something that it needs is missing */
export async function readLockPlan(path: string, servers: ServerValues): Promise<LockPlan> {
  const plan = rebind(readStoredPlan(path, "lock", parseLockPlan));
  refuseWrongFaults(plan);
  refuseUnfitServers(plan, servers);
  if (servers.virtual) refuseNotSimulated(plan);
  for (const { lock } of plan.arms) await loadLock({ ref: lock, options: lock.options });
  if (plan.load.kind === "open") await loadJob({ ref: plan.job, options: {} });
  return plan;
}

type ServerValues = Pick<OptionValues<typeof lockOptions>, "redis" | "redisBin" | "allowFaultsOnExternal" | "virtual">;

/**
 * The path of the plan. The user can name the plan, or the folder of its run. The default is the latest run. Of a search, it is the plan
 * of the first defect.
 */
export function planPath(named: string | undefined, cwd: string): string {
  if (named !== undefined && namesFile(named)) return resolve(cwd, lastingPath(named, cwd));
  const folder = findRunFolder(named, { cwd });
  const defect = join(folder, defectFile(1));
  return existsSync(defect) ? defect : join(folder, PLAN_FILE);
}

/** Replaces the paths of built-in modules, because the plan may come from another machine. They are found by their names. Adds missing defaults. */
function rebind(plan: LockPlan): LockPlan {
  return {
    ...plan,
    queue: rebound("queue", plan.queue),
    job: { ...plan.job, ...rebound("job", plan.job) },
    arms: plan.arms.map((arm) => ({ ...arm, lock: { ...arm.lock, ...rebound("lock", arm.lock) } })),
    rounds: plan.rounds.map((round) => ({ ...round, faults: round.faults.map(completeFault) })),
    trials: plan.trials?.map((trial) => ({ ...trial, plan: rebind(trial.plan) })),
  };
}

function rebound(kind: WorkloadKind, { name, path }: ModuleRef): ModuleRef {
  if (existsSync(path)) return { name, path };
  if (/[/\\]dist[/\\]workloads[/\\]/.test(path)) return findWorkload(kind, name, ".").ref;
  throw new UsageError(`The plan's ${kind} ${name} was at ${path}, but this file does not exist.`, { code: "NO_FILE" });
}

function refuseUnfitServers(plan: LockPlan, { redis, redisBin, allowFaultsOnExternal }: ServerValues): void {
  if (plan.topology === "external" && redis.length === 0) {
    throw impossible("This plan ran on servers that Holdfast did not start. Name them with --redis URL.");
  }
  if (plan.topology !== "external" && redis.length > 0) {
    throw impossible(`This plan starts its own servers (topology ${plan.topology}): leave out --redis.`);
  }
  if (redis.length > 0 && redisBin !== undefined) {
    throw impossible("--redis uses servers that run already and --redis-bin starts some: give one of the two.");
  }
  const harmful = faultsOf(plan).find(({ name }) => faultNamed(name)?.needsOwnServer)?.name;
  if (redis.length > 0 && !allowFaultsOnExternal && harmful !== undefined) {
    throw impossible(
      `${harmful} would hurt others on servers that the run does not own. Allow it with --allow-faults-on-external.`,
    );
  }
  const nodes = topologyNamed(plan.topology)?.nodes ?? redis.length;
  const targets = plan.rounds.flatMap(({ faults }) => faults.flatMap((fault) => fault.targets));
  const missing = parseTargets(targets.join(" ")).nodes.find((node) => node < 1 || node > nodes);
  if (missing !== undefined)
    throw new UsageError(`The plan has a fault on node:${missing}, but its last server is node:${nodes}.`, {
      code: "BAD_PLAN",
    });
}

const faultsOf = ({ rounds, trials = [] }: LockPlan): PlannedFault[] => [
  ...rounds.flatMap(({ faults }) => faults),
  ...trials.flatMap(({ plan }) => faultsOf(plan)),
];

function refuseWrongFaults(plan: LockPlan): void {
  const refused = (message: string) => new UsageError(message, { code: "BAD_PLAN" });
  for (const fault of plan.rounds.flatMap(({ faults }) => faults)) {
    const description = faultNamed(fault.name);
    if (!description)
      throw refused(`The plan has a fault "${fault.name}", which this version of Holdfast does not know.`);
    const [mistake] = mistakesOfFault(fault, description);
    if (mistake) throw refused(`The fault ${fault.id} (${fault.name}) of the plan is wrong: ${mistake}.`);
    if (!plan.proxied && (awaitsCommand(fault) || networkFaults.some(({ name }) => name === description.name)))
      throw refused(`The fault ${fault.id} (${fault.name}) needs the proxy, but the plan has "proxied": false.`);
  }
  for (const trial of plan.trials ?? []) refuseWrongFaults(trial.plan);
}

/** Whether a file is the plan of a convergence run. If it cannot be read, the answer is no, and the next reader throws the error. */
export function isConvergePlan(path: string): boolean {
  try {
    return kindOfPlan(readFileSync(path, "utf8")) === "converge";
  } catch {
    return false;
  }
}

export function readConvergePlan(path: string): ConvergePlan {
  const stored = readStoredPlan(path, "converge", parseConvergePlan);
  return { ...stored, crdts: stored.crdts.map((crdt) => ({ ...crdt, ...rebound("crdt", crdt) })) };
}

/**
 * Runs the schedule of a counterexample again, and says whether it still fails. Returns the exit code.
 * @param named the file, as the user wrote it
 */
export async function replayCounterexample(
  named: string,
  output: Omit<ConvergeRequest, "plan" | "config" | "replay">,
  isDryRun: boolean,
  io: CommandIo,
): Promise<number> {
  const shown = lastingPath(named, io.cwd);
  const path = resolve(io.cwd, named);
  const text = readFileSync(path, "utf8");
  const stored = parseReplayFile(text, shown);
  const { seed, regions, index, all } = stored;
  const crdt = crdtOfCounterexample(stored.crdt, path, io.cwd);
  const plan: ConvergePlan = {
    schema: "harness.plan/1",
    kind: "converge",
    seed,
    regions,
    index,
    crdts: [crdt],
    threads: 1,
    oracles: all ? "all" : "tiers",
  };
  if (isDryRun) {
    io.stdout(text);
    return 0;
  }
  const replay = `npx harness replay ${shellQuote(shown)}`;
  const request = { ...output, plan, replay, config: { replay: shown, seed: String(seed) } };
  return await recordAndReport({ kind: "converge", request, io }, async (run) => {
    const stopMarking = await superviseAdapters(run, [crdt]);
    const startedMs = performance.now();
    const outcome = await runReplay(crdt, stored).finally(stopMarking);
    const elapsedMs = performance.now() - startedMs;
    beginConverge(request, run, io);
    return convergeResult(request, replayedRun({ stored, outcome, text, elapsedMs, replay, named }), run, io);
  });
}

/** Makes the result of a convergence run that had only this schedule. */
function replayedRun({
  stored,
  outcome,
  text,
  elapsedMs,
  replay,
  named,
}: {
  stored: ReplayFile;
  outcome: Counterexample;
  text: string;
  elapsedMs: number;
  replay: string;
  named: string;
}): ConvergeRun {
  const { regions, seed, index, crdt } = stored;
  const { recording: _, ...shown } = outcome;
  const { oracle } = outcome;
  const fails = oracle !== "";
  const file = `counterexamples/${basename(named)}`;
  return {
    mode: "fuzz",
    seed,
    threads: 1,
    durationMs: elapsedMs,
    warnings: [],
    ...judgeReplay(stored, oracle),
    crdts: [
      {
        name: crdt.name,
        regions,
        regionIds: REGION_IDS.slice(0, regions),
        schedules: 1,
        events: outcome.eventsAfter,
        schedulesPerSecond: 0,
        elapsedMs,
        histogram: {},
        sometimes: {},
        failed: fails ? { [oracle]: 1 } : {},
        failures: fails ? [{ ...shown, seed, index, file, replay }] : [],
      },
    ],
    files: fails ? { [file]: text } : {},
  };
}

function judgeReplay(
  { oracle: before, steps }: ReplayFile,
  oracle: string,
): Pick<ConvergeRun, "status" | "statusReason"> {
  if (oracle !== "") {
    const other = oracle === before ? "" : `. Before, it failed by ${before}`;
    return { status: "failed", statusReason: `The schedule still fails by ${oracle}${other}.` };
  }
  if (steps.length === 0)
    return { status: "unknown", statusReason: "The counterexample has no steps: nothing was tried." };
  return { status: "passed", statusReason: `The schedule no longer fails by ${before}.` };
}
