import { resolve } from "node:path";
import { z } from "zod";
import type { Check } from "../contracts/check.ts";
import type { LockPlan } from "../contracts/lock-plan.ts";
import { UsageError } from "../core/errors.ts";
import { loadModule } from "../core/load-module.ts";
import { refuseLargeFile } from "../core/text-file.ts";
import { lockCheckers } from "./checks/registry.ts";

const callable = z.custom<() => unknown>((value) => typeof value === "function", "must be a function");

const checkSchema = z.object({
  name: z.string().min(1),
  classes: z.record(z.string(), z.object({ title: z.string(), why: z.string() })).optional(),
  check: callable,
  doubts: callable.optional(),
});

/**
 * Loads the user's own checks. A module exports a `Check`, or a list of them, as `checks` or as its default.
 * @throws UsageError if a module has none, or a name is taken
 */
export async function loadCustomChecks({ checks: paths = [] }: Pick<LockPlan, "checks">): Promise<Check[]> {
  const checks: Check[] = [];
  for (const path of paths) {
    refuseLargeFile(path);
    const module = await loadModule(path);
    for (const given of [module.checks ?? module.default ?? module].flat()) {
      const [issue] = checkSchema.safeParse(given).error?.issues ?? [];
      if (issue) throw badCheck(path, `\`${issue.path.join(".")}\`: ${issue.message}`);
      const check = given as Check;
      if (
        lockCheckers.some(({ property }) => property === check.name) ||
        checks.some(({ name }) => name === check.name)
      )
        throw badCheck(path, `the name "${check.name}" is taken`);
      checks.push(check);
    }
  }
  return checks;
}

/**
 * Resolves and validates the `--check` files, for the plan.
 * @throws UsageError as `loadCustomChecks`
 */
export async function resolveCustomCheckFiles(files: readonly string[], folder: string): Promise<string[] | undefined> {
  const checks = files.map((file) => resolve(folder, file));
  await loadCustomChecks({ checks });
  return checks.length === 0 ? undefined : checks;
}

const badCheck = (path: string, problem: string): UsageError =>
  new UsageError(
    `${path} exports no usable check: ${problem}. Export { name, summary, check(run) } as the default, or a list of them as \`checks\` (docs/reference/verdicts.md).`,
    { code: "BAD_CHECK" },
  );
