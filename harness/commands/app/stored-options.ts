import { existsSync, readdirSync } from "node:fs";
import { join, resolve } from "node:path";
import { tryReadJsonFile } from "../../core/text-file.ts";
import { PLAN_FILE } from "../../results/store.ts";
import { kindOfPlan, readStoredPlan } from "../../results/stored-document.ts";
import { type AppPlan, appPlanSchema } from "../../service/plan.ts";
import { commonOptions } from "../config/common-options.ts";

/** The options and command that the user passed to `harness app`. Secrets are replaced by `{secret:NAME}`. */
export type StoredAppArguments = NonNullable<AppPlan["given"]>;

/** The options and command of the latest `harness app` run, real or virtual. Undefined if there is none. */
export function findLatestAppArguments(cwd: string): StoredAppArguments | undefined {
  const path = findLatestAppPlan(cwd);
  return path === undefined ? undefined : readAppPlan(path).given;
}

export const readAppPlan = (path: string): AppPlan =>
  readStoredPlan(path, "app", (value) => appPlanSchema.parse(value));

export function findLatestAppPlan(cwd: string): string | undefined {
  const out = resolve(cwd, commonOptions.out.read(undefined));
  const time = (name: string) => /-(\d{8}T\d{6}Z)-/.exec(name)?.[1] ?? "";
  return ["latest", ...(existsSync(out) ? readdirSync(out) : []).sort((a, b) => time(b).localeCompare(time(a)))]
    .map((name) => join(out, name, PLAN_FILE))
    .find((file) => kindOfPlan(tryReadJsonFile(file)) === "app");
}
