import type { Result } from "../../harness/results/result-schema.ts";
import type { Defect } from "./defect.ts";

const NO_PROGRAM_PASSES =
  "No program can print a line exactly once if it may crash. Count the work itself with --effect-http or --effect-sql, or add --guarantee at-least-once.";

/** Says so if no fix can make the run pass: a log line and the record that it was printed are never atomic. */
export function noteUnreachableGuarantee(defect: Defect, { config }: Result): Defect {
  const [only, skipped, planned] = [config.onlyFaults, config.skipFaults, config.faults].map((names) =>
    String(names ?? ""),
  );
  const chosen = only || planned;
  const hasCrashes = chosen ? chosen.includes("worker-kill") : !skipped!.includes("worker-kill");
  const isLogLine = (config.effect || config.effectFile) && !config.effectSql && !config.effectCommand;
  const applies = hasCrashes && isLogLine && defect.findings.some(({ property }) => property === "exactly once");
  return applies ? { ...defect, notes: [...defect.notes, NO_PROGRAM_PASSES] } : defect;
}
