// Finds the reasons why a mode of `harness app` cannot run a program, and suggests fixes that would be accepted.

import { resolve } from "node:path";
import { flagName } from "../../core/config/option.ts";
import { UsageError } from "../../core/errors.ts";
import { appOptions } from "../../jobs/options.ts";
import { describeClockError, findLongCronIntervalMs, SHORTEN_CRON_PERIOD_HINT } from "../../jobs/outages/ticks.ts";
import { onPath, thisMachine } from "../../redis/find-system.ts";
import { explainFixedClock } from "../../service/fixed-clock.ts";
import { type AppPlan, listRoles } from "../../service/plan.ts";
import {
  ALWAYS_ACCEPTED_OPTION_VALUES,
  type APP_MODE_REQUIREMENTS,
  type AppRunMode,
  type RawAppOptions,
  toggleVirtualTimeMode,
  type UnsupportedOptionGroup,
} from "./modes.ts";

export interface UnsupportedRunReason {
  /** Why the selected mode of `harness app` cannot run the program, as a complete sentence. */
  problem: string;
  /**
   * The fix to suggest in the error message, other than toggling `--virtual`. A lowercase clause, such as
   * `leave out --redis`.
   */
  remedy: string;
  code: string;
  /** The unsupported flag, if the suggested fix is to remove that flag. */
  flag?: string;
}

/** The user's `harness app` options and plan, as input to the check that the selected mode supports them. */
export interface RequestedRun {
  given: RawAppOptions;
  /** The options that were set by a configuration file or environment variable, rather than by a flag. */
  configured?: readonly string[];
  plan: AppPlan;
  cwd: string;
}

export function listRejectedOptionsOfGroup(
  rule: UnsupportedOptionGroup,
  { given, configured = [] }: Omit<RequestedRun, "plan" | "cwd">,
): UnsupportedRunReason[] {
  return rule.options.flatMap((key) => {
    const [texts, harmless, flag] = [given[key] ?? [], ALWAYS_ACCEPTED_OPTION_VALUES[key], `--${flagName(key)}`];
    const isOff = texts.length === 0 || texts.join() === harmless || (key === "http" && !appOptions.http.read(texts));
    const isAccepted = texts.every((text) => rule.accepts?.test(text));
    if (isOff || isAccepted || (rule.mayBeConfigured && configured.includes(key))) return [];
    const what = harmless === undefined ? flag : `${flag} ${texts.join(" ")}`;
    return { problem: `${what} ${rule.reason}.`, remedy: `leave out ${flag}`, code: rule.code ?? "IMPOSSIBLE", flag };
  });
}

export function listUnsupportedFaults(mode: AppRunMode, given: RawAppOptions): UnsupportedRunReason[] {
  const missing = appOptions.onlyFaults.read(given.onlyFaults).filter((name) => !mode.faults.includes(name));
  return missing.map((name) => ({
    problem: `--only-faults ${name} does not work with ${mode.name}.`,
    remedy: `choose among ${mode.faults.join(", ")}`,
    code: mode.isVirtual ? "NOT_VIRTUAL" : "IMPOSSIBLE",
  }));
}

function findFixedClock({ plan, given, cwd }: RequestedRun): UnsupportedRunReason | undefined {
  if (findLongCronIntervalMs(plan) === undefined) return undefined;
  const refuse = (why: string, remedy = SHORTEN_CRON_PERIOD_HINT) => ({
    problem: describeClockError(why),
    remedy,
    code: "IMPOSSIBLE",
  });
  const system = thisMachine();
  if (system.platform !== "linux")
    return refuse(
      `a fake clock requires Linux, and this is ${system.platform === "darwin" ? "macOS" : system.platform}`,
    );
  for (const { command } of listRoles(plan)) {
    const [name = ""] = command.length === 1 ? command[0]!.split(" ") : command;
    const file = name.includes("/") ? resolve(cwd, name) : onPath(system, name);
    // Check whether the executable's clock can be faked only for `go` and explicit paths. Other commands may be
    // launchers, such as uv or direnv, whose children are checked during the fault-free run.
    const why = file && (name.includes("/") || name === "go") && explainFixedClock(file);
    if (why) return refuse(why);
  }
  if (!given.redis?.length) return undefined;
  return refuse("the --redis server uses the real clock", `leave out --redis, or ${SHORTEN_CRON_PERIOD_HINT}`);
}

async function findOtherCommand({ plan, cwd }: RequestedRun): Promise<UnsupportedRunReason | undefined> {
  // Imported lazily, because it pulls in the simulation's module loader, which real processes do not need.
  const { explainNonNode, NODE_REMEDY } = await import("../../service/virtual/node-command.ts");
  const lines = ["command" in plan.work ? plan.work.command : undefined, plan.check].flatMap((line) => line ?? []);
  for (const command of [...listRoles(plan).map((role) => role.command), ...lines.map((line) => [line])]) {
    const problem = explainNonNode(command, cwd, plan.env);
    if (problem) return { problem, remedy: NODE_REMEDY, code: "NOT_VIRTUAL" };
  }
  return undefined;
}

export function checkJobsAreObservable({ plan }: Pick<RequestedRun, "plan">): UnsupportedRunReason | undefined {
  if (plan.effects || plan.http || "jobs" in plan.work) return undefined;
  return {
    problem: "A run in virtual time needs effects or HTTP requests to tell whether the program does its jobs.",
    remedy: "add --effect",
    code: "NOT_VIRTUAL",
  };
}

const CHECKS: Record<
  keyof typeof APP_MODE_REQUIREMENTS,
  (requested: RequestedRun) => UnsupportedRunReason | undefined | Promise<UnsupportedRunReason | undefined>
> = {
  reachableTicks: findFixedClock,
  nodeCommands: findOtherCommand,
  visibleWork: checkJobsAreObservable,
};

export const listUnsupportedOptions = (mode: AppRunMode, requested: RequestedRun): UnsupportedRunReason[] => [
  ...mode.refuses.flatMap((rule) => listRejectedOptionsOfGroup(rule, requested)),
  ...listUnsupportedFaults(mode, requested.given),
];

export async function listUnmetModeRequirements(
  mode: AppRunMode,
  requested: RequestedRun,
): Promise<UnsupportedRunReason[]> {
  const found = await Promise.all(mode.needs.map((need) => CHECKS[need](requested)));
  return found.filter((obstacle) => obstacle !== undefined);
}

/**
 * Lists every reason why a mode of `harness app` cannot run this request: unsupported options, and requirements that
 * the program does not meet.
 */
export const listUnsupportedRunReasons = async (
  mode: AppRunMode,
  requested: RequestedRun,
): Promise<UnsupportedRunReason[]> => [
  ...listUnsupportedOptions(mode, requested),
  ...(await listUnmetModeRequirements(mode, requested)),
];

const describeObstacle = ({ problem, remedy }: UnsupportedRunReason): string =>
  `${problem} ${remedy[0]!.toUpperCase()}${remedy.slice(1)}.`;

/**
 * Builds the usage error for an unsupported option or program, without suggesting that the user add or remove
 * `--virtual`.
 */
export const unsupportedRunError = (obstacle: UnsupportedRunReason): UsageError =>
  new UsageError(describeObstacle(obstacle), { code: obstacle.code });

/**
 * Rejects the run with the first reason, if any, why its mode cannot run the program. The message suggests adding or
 * removing `--virtual` only if the run would then work.
 * @throws UsageError
 */
export async function rejectUnsupportedRun(
  [obstacle]: readonly UnsupportedRunReason[],
  mode: AppRunMode,
  requested: RequestedRun,
): Promise<void> {
  if (!obstacle) return;
  const { problem, remedy, code } = obstacle;
  const twin = toggleVirtualTimeMode(mode);
  const ofTwin = await listUnsupportedRunReasons(twin, requested);
  if (ofTwin.length === 0)
    throw new UsageError(`${problem} ${twin.isVirtual ? "Add" : "Leave out"} --virtual, or ${remedy}.`, { code });
  if (ofTwin.some((other) => other.remedy === remedy)) throw unsupportedRunError(obstacle);
  if (!twin.isVirtual && ofTwin.every(({ flag }) => flag)) {
    const flags = ["--virtual", ...ofTwin.map(({ flag }) => flag)].join(" and ");
    throw new UsageError(`${problem} Leave out ${flags}, or ${remedy}.`, { code });
  }
  const where = twin.isVirtual ? "in virtual time" : "on real processes";
  const why = ofTwin.map(describeObstacle).join(" ");
  throw new UsageError(
    `${describeObstacle(obstacle)}\nWith these options, the test cannot run ${where} either. ${why}`,
    { code },
  );
}
