import { resolve } from "node:path";
import { z } from "zod";
import { flagName, resolveOptions } from "../../../core/config/option.ts";
import { messageOf, UsageError } from "../../../core/errors.ts";
import { appOptions } from "../../../jobs/options.ts";
import { REDELIVER_FAULT } from "../../../jobs/plan-situations.ts";
import type { AppPlan } from "../../../service/plan.ts";
import { findScenarioFile } from "../../../service/scenario/file.ts";
import { notVirtual } from "../../../service/virtual/refusal.ts";
import type { AppInVirtualTime } from "../../../simulation/scene/app-driver.ts";
import { optionSourceFromApiCall } from "../../config/from-code.ts";
import { rejectConflictingOptions } from "../contradictions.ts";
import { type AppRunMode, chooseAppRunMode, JOB_ONLY_OPTIONS, REUSED_PROCESSES_MODE } from "../modes.ts";
import { checkJobsAreObservable, listRejectedOptionsOfGroup, unsupportedRunError } from "../obstacles.ts";
import { buildAppPlanFromOptions } from "../read-plan.ts";
import type { StoredAppArguments } from "../stored-options.ts";

/** The options that define the tested service: its processes, its workload and the properties to check. */
export const SERVICE_OPTIONS = [
  ...(["workers", "role", "startWithin", "env", "effect", "effectFile", "effectSql", "effectHttp"] as const),
  ...(["guarantee", "check", "never", "recoverWithin", "answerWithin", "assume"] as const),
  ...(["start", "bullmq", "jobOptions", "http", "request", "header", "data", "jobs", "rate", "scenario"] as const),
  ...(["due", "tests", "backgroundWithin", "jobName", "queuePrefix", "allowPort", "envDefaults"] as const),
] as const;

const commandSchema = z.union([z.string().transform((line) => [line]), z.array(z.string())]).default([]);

/**
 * Builds the plan and mode from service options, as stored in a counterexample or passed to `simulateApp`.
 * @throws UsageError
 */
export function parseServiceOptions(
  { command: given, ...options }: AppInVirtualTime,
  cwd: string,
  { isVirtual }: Pick<AppRunMode, "isVirtual">,
): { plan: AppPlan; mode: AppRunMode } {
  const command = commandSchema.safeParse(given);
  if (!command.success)
    throw new UsageError(
      `simulateApp: command must be a string such as "node worker.js": ${messageOf(command.error)}.`,
    );
  const code = optionSourceFromApiCall(appOptions, options, "simulateApp");
  const other = Object.keys(code.texts).find((key) => !SERVICE_OPTIONS.some((known) => known === key));
  if (other) throw notVirtual(`--${flagName(other)}`);
  const mode = chooseAppRunMode({ ...code.texts, virtual: [String(isVirtual)] });
  const [ofJobs] = mode.work === "actions" ? listRejectedOptionsOfGroup(JOB_ONLY_OPTIONS, { given: code.texts }) : [];
  if (ofJobs) throw unsupportedRunError(ofJobs);
  // Stored options for jobs on real processes can only come from the redelivery test, so apply that test's defaults.
  const defaults =
    mode.runner === "trials" ? { ...REUSED_PROCESSES_MODE.defaults, onlyFaults: REDELIVER_FAULT } : mode.defaults;
  const texts = Object.fromEntries(Object.entries(defaults).map(([key, text]) => [key, [text]]));
  const { values } = resolveOptions(appOptions, [code, { kind: "derived", nameOf: () => mode.name, texts }]);
  const effectFile = values.effectFile && resolve(cwd, values.effectFile);
  const plan = buildAppPlanFromOptions({ ...values, effectFile }, command.data, mode);
  rejectConflictingOptions(values, plan, mode);
  if (plan.scenario !== undefined) findScenarioFile(plan.scenario, cwd);
  const hidden = isVirtual && checkJobsAreObservable({ plan });
  if (hidden) throw unsupportedRunError(hidden);
  return { plan, mode };
}

/** Extracts the service options from a command line, in the form that `simulateApp` accepts. */
export function extractServiceOptions(
  texts: StoredAppArguments["options"],
  command: readonly string[],
): AppInVirtualTime {
  const app: Record<string, unknown> = command.length > 0 ? { command } : {};
  for (const key of SERVICE_OPTIONS) {
    const { repeatable, boolean } = appOptions[key];
    const [first] = texts[key] ?? [];
    if (first !== undefined) app[key] = boolean ? first !== "false" : repeatable ? texts[key] : first;
  }
  const postgres = appOptions.postgres.read(texts.postgres);
  return postgres === undefined ? app : { ...app, postgres };
}
