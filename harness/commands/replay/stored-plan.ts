import { existsSync } from "node:fs";
import { dirname, join, resolve } from "node:path";
import { awaitsCommand, type PlannedFault, parseTargets } from "../../contracts/fault.ts";
import { type LockPlan, parseLockPlan } from "../../contracts/lock-plan.ts";
import type { ModuleRef } from "../../contracts/module-ref.ts";
import { refuseOtherGenerator } from "../../converge/generator.ts";
import { type ConvergePlan, parseConvergePlan } from "../../converge/plan.ts";
import type { OptionValues } from "../../core/config/option.ts";
import { expandSecretPlaceholders } from "../../core/config/secret-variables.ts";
import { invalidOptionsError, UsageError } from "../../core/errors.ts";
import { isBuiltInWorkload } from "../../core/folders.ts";
import { refuseLargeFile, tryReadJsonFile } from "../../core/text-file.ts";
import { tryOr } from "../../core/try-or.ts";
import { networkFaults } from "../../faults/proxy/network/registry.ts";
import { faultNamed } from "../../faults/registry.ts";
import type { lockOptions } from "../../lock/options.ts";
import { listFaultErrors, withFaultDefaults } from "../../lock/plan/stored-fault.ts";
import { topologyNamed } from "../../redis/topologies/shapes.ts";
import { findMovedModule } from "../../results/module-paths.ts";
import { defectPlanFileName, PLAN_FILE, RESULT_FILE, readResult } from "../../results/store.ts";
import { kindOfPlan, readStoredPlan } from "../../results/stored-document.ts";
import { assertPlanCanBeSimulated } from "../lock/request.ts";
import { findRunFolder, isJsonFilePath, resolveStablePath } from "../stored-run.ts";
import { findWorkload, loadJobModule, loadLockAdapter, type WorkloadKind } from "../workloads.ts";

/** Reads the stored plan of a lock run. @throws UsageError or UnavailableError if something that it needs is missing */
export async function readLockPlan(path: string, servers: ServerValues): Promise<LockPlan> {
  const plan = rebind(expandSecretPlaceholders(readStoredPlan(path, "lock", parseLockPlan)));
  refuseWrongFaults(plan);
  refuseUnfitServers(plan, servers);
  if (servers.virtual) assertPlanCanBeSimulated(plan);
  for (const { lock } of plan.arms) await loadLockAdapter({ ref: lock, options: lock.options }, servers.virtual);
  if (plan.load.kind === "open") await loadJobModule({ ref: plan.job, options: {} });
  return plan;
}

/** Whether a stored lock plan has a lock, job, queue or check of the user's. */
export function namesUserModule(path: string): boolean {
  const { arms, job, queue, checks = [] } = rebind(readStoredPlan(path, "lock", parseLockPlan));
  return checks.length > 0 || ![job, queue, ...arms.map(({ lock }) => lock)].every(isBuiltInWorkload);
}

/** Whether a search chose this plan. The file says so itself, because users copy it away from its run. */
export const isSearchSchedule = ({ excusesLimits }: LockPlan): boolean => excusesLimits === true;

/** Whether a stored lock plan is a search's schedule, or belongs to a run with `--virtual`. */
export function ranInVirtualTime(path: string): boolean {
  if (isSearchSchedule(readStoredPlan(path, "lock", parseLockPlan))) return true;
  const result = tryOr(() => readResult(dirname(path)), undefined);
  return result?.kind === "lock" && result.simulated === true;
}

type ServerValues = Pick<OptionValues<typeof lockOptions>, "redis" | "redisBin" | "allowFaultsOnExternal" | "virtual">;

/**
 * Resolves a plan file or run folder (default: the latest run) to the plan's path. A lock search has no plan of its
 * own, so its first defect's plan is returned.
 */
export function planPath(named: string | undefined, cwd: string): string {
  if (named !== undefined && isJsonFilePath(named)) return resolve(cwd, resolveStablePath(named, cwd));
  const folder = findRunFolder(named, { cwd });
  const [plan, defect] = [join(folder, PLAN_FILE), join(folder, defectPlanFileName(1))];
  return !existsSync(plan) && existsSync(defect) ? defect : plan;
}

/**
 * Adapts a stored plan to this installation: resolves built-in modules by name, since their paths may differ, and adds
 * missing fault defaults.
 */
function rebind(plan: LockPlan): LockPlan {
  return {
    ...plan,
    queue: rebound("queue", plan.queue),
    job: { ...plan.job, ...rebound("job", plan.job) },
    arms: plan.arms.map((arm) => ({ ...arm, lock: { ...arm.lock, ...rebound("lock", arm.lock) } })),
    rounds: plan.rounds.map((round) => ({ ...round, faults: round.faults.map(withFaultDefaults) })),
    trials: plan.trials?.map((trial) => ({ ...trial, plan: rebind(trial.plan) })),
  };
}

function rebound(kind: WorkloadKind, { name, path }: ModuleRef): ModuleRef {
  refuseLargeFile(path);
  if (existsSync(path)) return { name, path };
  if (/[/\\]dist[/\\]workloads[/\\]/.test(path)) return findWorkload(kind, name, ".").ref;
  const moved = findMovedModule(path);
  if (moved !== undefined) return { name, path: moved };
  throw new UsageError(
    `The plan's ${kind} ${name} was at ${path}, but this file does not exist. Run the command in the project's folder.`,
    { code: "NO_FILE" },
  );
}

function refuseUnfitServers(plan: LockPlan, { redis, redisBin, allowFaultsOnExternal }: ServerValues): void {
  if (plan.topology === "external" && redis.length === 0) {
    throw invalidOptionsError(
      "This plan ran on servers that Holdfast did not start. Pass their addresses with --redis URL.",
    );
  }
  if (plan.topology !== "external" && redis.length > 0) {
    throw invalidOptionsError(`This plan starts its own servers (topology ${plan.topology}): remove --redis.`);
  }
  if (redis.length > 0 && redisBin !== undefined) {
    throw invalidOptionsError("--redis uses existing servers, and --redis-bin starts new ones: use only one of them.");
  }
  const harmful = listPlannedFaults(plan).find(({ name }) => faultNamed(name)?.needsOwnServer)?.name;
  if (redis.length > 0 && !allowFaultsOnExternal && harmful !== undefined) {
    throw invalidOptionsError(
      `${harmful} would affect other clients of an external Redis server. Allow it with --allow-faults-on-external.`,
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

export const listPlannedFaults = ({ rounds, trials = [] }: LockPlan): PlannedFault[] => [
  ...rounds.flatMap(({ faults }) => faults),
  ...trials.flatMap(({ plan }) => listPlannedFaults(plan)),
];

function refuseWrongFaults(plan: LockPlan): void {
  const refused = (message: string) => new UsageError(message, { code: "BAD_PLAN" });
  for (const fault of plan.rounds.flatMap(({ faults }) => faults)) {
    const description = faultNamed(fault.name);
    if (!description)
      throw refused(`The plan has a fault "${fault.name}", which this version of Holdfast does not know.`);
    const [mistake] = listFaultErrors(fault, description);
    if (mistake) throw refused(`The fault ${fault.id} (${fault.name}) of the plan is invalid: ${mistake}.`);
    if (!plan.proxied && (awaitsCommand(fault) || networkFaults.some(({ name }) => name === description.name)))
      throw refused(`The fault ${fault.id} (${fault.name}) needs the proxy, but the plan has "proxied": false.`);
  }
  for (const trial of plan.trials ?? []) refuseWrongFaults(trial.plan);
}

/** Whether a file is a `harness converge` plan. False for an unreadable file, whose error a later read reports. */
export const isConvergePlan = (path: string): boolean => kindOfPlan(tryReadJsonFile(path)) === "converge";

export function readConvergePlan(path: string): ConvergePlan {
  const stored = expandSecretPlaceholders(readStoredPlan(path, "converge", parseConvergePlan));
  // Older plans omit the schedule generator's version, so read it from the result.json in the same folder.
  const result = existsSync(join(dirname(path), RESULT_FILE)) ? readResult(dirname(path)) : undefined;
  const generator = stored.generator ?? (result?.kind === "converge" ? result.generator : undefined) ?? 2;
  // A search is worth running with other schedules, but a single schedule is not.
  if (stored.index !== undefined) refuseOtherGenerator(generator);
  return { ...stored, generator, crdts: stored.crdts.map((crdt) => ({ ...crdt, ...rebound("crdt", crdt) })) };
}
