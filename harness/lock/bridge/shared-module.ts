import type { Finding } from "../../contracts/check.ts";
import type { LockPlan } from "../../contracts/lock-plan.ts";
import { type Warning, warning } from "../../verdict/warnings.ts";
import { detectLockLanguage } from "./languages.ts";

/**
 * Warns that a failed lock in another language was called from several threads or fibers. It may not be thread-safe,
 * yet work in an application that runs one job per process.
 */
export function listThreadSafetyWarnings(
  { arms, concurrency }: Pick<LockPlan, "arms" | "concurrency">,
  findings: readonly Pick<Finding, "arm" | "inherent">[],
): Warning[] {
  if (concurrency === 1) return [];
  return arms
    .filter(
      ({ name, lock }) => detectLockLanguage(lock) && findings.some(({ arm, inherent }) => arm === name && !inherent),
    )
    .map(({ name }) =>
      warning(
        "lock: thread safety",
        `${name} failed in workers that run up to ${concurrency} jobs concurrently, in threads or fibers that share the module and its Redis client. ` +
          "If your application runs one job per process, test that instead: add `--concurrency 1 --workers 8 --rate 240 --duration 30s`.",
      ),
    );
}
