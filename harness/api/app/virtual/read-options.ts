import { resolve } from "node:path";
import { z } from "zod";
import { appOptions } from "../../../app/options.ts";
import type { AppPlan } from "../../../app/plan.ts";
import { findScenarioFile } from "../../../app/scenario/file.ts";
import { notVirtual } from "../../../app/virtual/refusal.ts";
import { flagName, type Given, resolveOptions } from "../../../core/config/option.ts";
import { messageOf, UsageError } from "../../../core/errors.ts";
import type { AppInVirtualTime } from "../../../simulation/scene/app-driver.ts";
import { fromCode } from "../../config/from-code.ts";
import { readPlan } from "../read-plan.ts";
import type { GivenToApp } from "../stored-options.ts";

/** The options that say what the program is, what work it gets, and what must hold. */
export const SERVICE_OPTIONS = [
  ...(["workers", "role", "startWithin", "env", "effect", "effectFile", "effectSql", "effectHttp"] as const),
  ...(["guarantee", "check", "never", "recoverWithin", "answerWithin", "assume"] as const),
  ...(["start", "bullmq", "jobOptions", "http", "request", "header", "data", "jobs", "rate", "scenario"] as const),
  ...(["due", "tests", "backgroundWithin"] as const),
] as const;

/** Each process and each job costs time in every schedule, and two of each show a race. */
const SMALL: Given = { kind: "derived", nameOf: () => "used in virtual time", texts: { workers: ["2"], jobs: ["4"] } };

const commandSchema = z.union([z.string().transform((line) => [line]), z.array(z.string())]).default([]);

/** @throws UsageError */
export function readVirtualPlan({ command: given, ...options }: AppInVirtualTime, cwd: string): AppPlan {
  const command = commandSchema.safeParse(given);
  if (!command.success)
    throw new UsageError(`simulateApp: command is a text such as "node worker.js": ${messageOf(command.error)}.`);
  const code = fromCode(appOptions, options, "simulateApp");
  const other = Object.keys(code.texts).find((key) => !SERVICE_OPTIONS.some((known) => known === key));
  if (other) throw notVirtual(`--${flagName(other)}`);
  const { values } = resolveOptions(appOptions, [code, SMALL]);
  const plan = readPlan({ ...values, effectFile: values.effectFile && resolve(cwd, values.effectFile) }, command.data);
  if (plan.scenario !== undefined) findScenarioFile(plan.scenario, cwd);
  if (!plan.effects && !plan.http && !("jobs" in plan.work))
    throw notVirtual("Without --effect or --request, the run cannot see whether the program works. This");
  return plan;
}

/** Of the options of a run, those that describe the service, as code gives them. */
export function describeApp(texts: GivenToApp["options"], command: readonly string[]): AppInVirtualTime {
  const app: Record<string, unknown> = command.length > 0 ? { command } : {};
  for (const key of [...SERVICE_OPTIONS, "postgres"] as const) {
    const { repeatable, boolean } = appOptions[key];
    const [first] = texts[key] ?? [];
    if (first !== undefined) app[key] = boolean ? first !== "false" : repeatable ? texts[key] : first;
  }
  return app;
}
