import { randomInt } from "node:crypto";
import { withOptionDefaults } from "../../core/config/option.ts";
import { readEnvDefaults } from "../../core/env-defaults.ts";
import { invalidOptionsError } from "../../core/errors.ts";
import { DEFAULT_REDIS_PORT } from "../../core/redis-url.ts";
import { registerArgumentSecrets } from "../../core/secrets.ts";
import { appOptions } from "../../jobs/options.ts";
import { isWorkerTest } from "../../jobs/plan-situations.ts";
import { virtualOptions } from "../../jobs/virtual/options.ts";
import { POSTGRES_PORT } from "../../postgres/address.ts";
import { OWN_STORES } from "../../service/providers/known-ports.ts";
import { resolveOptionPath } from "../config/config-file.ts";
import { appOptionTable } from "../config/option-tables.ts";
import type { CommandRequestContext } from "../request.ts";
import { rejectConflictingOptions, rejectUnusableEffectsPlaceholder } from "./contradictions.ts";
import { type AppRunMode, chooseAppRunMode, modeRejectsOption, REUSED_PROCESSES_MODE } from "./modes.ts";
import { listUnmetModeRequirements, listUnsupportedOptions, rejectUnsupportedRun } from "./obstacles.ts";
import { buildAppPlanFromOptions } from "./read-plan.ts";
import type { AppOptions, ValidatedAppCommand } from "./request.ts";

/**
 * Selects how `harness app` will run (real or virtual time; jobs or scenarios), validates the options for that mode,
 * and builds the plan. It starts no processes.
 * @throws UsageError
 */
export async function validateAppOptions(
  resolved: AppOptions,
  command: readonly string[],
  context: CommandRequestContext,
): Promise<ValidatedAppCommand> {
  registerArgumentSecrets(command);
  const { given, mode, options } = applyModeDefaults(resolved);
  const { values, origins } = options;
  const seed = values.seed ?? randomInt(2 ** 32);
  const effectFile = resolveOptionPath(values.effectFile, origins.effectFile, context);
  const plan = buildAppPlanFromOptions({ ...values, seed, effectFile }, command, mode);
  if (plan.work.from === "bullmq" && !plan.work.jobOptions) {
    const { findProducerOptions } = await import("../scan/producer-options.ts");
    Object.assign(plan.work, findProducerOptions(context.cwd, plan.work.queue, plan.work.jobName));
  }
  const configured = Object.keys(given).filter((key) => !/^(flag|code)$/.test(origins[key]!.kind));
  const requested = { given, configured, plan, cwd: context.cwd };

  // Report unsupported options first, so that no later error message recommends one of them.
  await rejectUnsupportedRun(listUnsupportedOptions(mode, requested), mode, requested);
  rejectConflictingOptions(values, plan, mode);
  refuseMissingServers(options, mode);
  rejectUnusableEffectsPlaceholder(plan, mode);
  // A missing file must also fail a dry run, with which `init --ci` checks its commands.
  if (plan.envDefaults !== undefined) readEnvDefaults(plan.envDefaults, context.cwd, {});
  await rejectUnsupportedRun(await listUnmetModeRequirements(mode, requested), mode, requested);

  const { shard: _, ...stored } = given;
  return {
    mode,
    options,
    command,
    context,
    plan: { ...plan, hasOneFaultList: true, given: { options: stored, command: [...command] } },
  };
}

const isSet = ({ origins }: AppOptions, key: string): boolean => (origins[key]?.kind ?? "default") !== "default";

/**
 * Selects the mode, and applies its defaults. `given` has only the options that the user set, which are stored for
 * replays.
 */
export function applyModeDefaults(resolved: AppOptions): {
  given: Record<string, string[]>;
  mode: AppRunMode;
  options: AppOptions;
} {
  const keys = Object.keys({ ...appOptions, ...virtualOptions }).filter((key) => isSet(resolved, key));
  const given = Object.fromEntries(keys.map((key) => [key, [...(resolved.texts[key] ?? [])]]));
  const mode = chooseAppRunMode(given);
  const defaults =
    mode.runner === "trials" && isWorkerTest(resolved.values) ? REUSED_PROCESSES_MODE.defaults : mode.defaults;
  const options = withOptionDefaults(appOptionTable, resolved, defaults);
  return { given, mode, options };
}

function refuseMissingServers({ values }: AppOptions, mode: AppRunMode): void {
  const ownPorts = [DEFAULT_REDIS_PORT, values.listen, ...(values.postgres === undefined ? [] : [POSTGRES_PORT])];
  const own = ownPorts.find((port) => port && values.allowPort.includes(port));
  if (own !== undefined)
    throw invalidOptionsError(
      `--allow-port ${own}: the run's own ${OWN_STORES[own] ?? "Redis"} has that port. Remove it, or move your server.`,
    );
  if (values.effectSql === undefined || values.postgres !== undefined) return;
  const other = modeRejectsOption(mode, "effectCommand")
    ? ""
    : ", or replace it with --effect-command to read your own database";
  throw invalidOptionsError(
    `--effect-sql queries the run's private PostgreSQL, but this run has none. Add --postgres${other}.`,
  );
}
