// The first line of a lock report, and the single screen that a run prints.

import { groupBy } from "../../harness/core/collections.ts";
import { isClosedLoop, loadDurationMinutes } from "../../harness/results/figures/lock-figure.ts";
import { NOT_GUARANTEED_MESSAGES } from "../../harness/results/lock-limits.ts";
import type { LockResult } from "../../harness/results/lock-schema.ts";
import type { ReportBlock, ReportTable, TerminalSummary } from "../document.ts";
import { escapeAndTruncate, formatDuration, formatNumber, formatRunDuration, joinWithAnd, plural } from "../format.ts";
import { assertionTable } from "../summary/assertions.ts";
import { adviseOnJobHandler, describeQueueSettings } from "../summary/handler.ts";
import { describeTtl } from "../summary/injected.ts";
import { locksWithoutBaselines } from "../summary/lock.ts";
import { explainMissingPeakThroughput } from "../summary/lock-benchmarks.ts";
import { explainBacklog, lockColumnHeading } from "../summary/lock-figures.ts";
import { listCostsInRedis } from "../summary/long-use.ts";
import { headlineTable } from "./lock-metric-table.ts";
import { stageTables } from "./lock-stages.ts";
import { describeLatencyGrowth, describeMemoryUse } from "./long-run.ts";

const MAX_NAMED_LOCKS = 3;

/** Describes a lock run in one line: "Lock set-nx, 4 workers, 1,200 jobs/min, TTL 15 s (ran for 54 s)". */
export function describeLockRunSetup(result: LockResult): string {
  const { config, status, durationMs, parts } = result;
  if (isClosedLoop(result) || status === "interrupted" || parts) return describeRounds(result);
  const names = locksWithoutBaselines(result).map(lockColumnHeading);
  const locks = nameLocks(names);
  const workers = config.workers !== undefined && plural(Number(config.workers), "worker");
  const perMinute = Math.max(0, ...result.arms.map(({ jobs }) => jobs.offered)) / loadDurationMinutes(result);
  const facts = [locks, workers, `${formatNumber(perMinute)} jobs/min`, describeTtl(result)].filter(Boolean);
  return `${facts.join(", ")} (ran for ${formatDuration(Math.ceil(durationMs / 1_000) * 1_000)})`;
}

function nameLocks(names: readonly string[]): string {
  if (names.length > MAX_NAMED_LOCKS) return plural(names.length, "lock");
  if (names.length > 1) return `Locks ${joinWithAnd(names)}`;
  return names[0] === "lock" ? "Your lock" : `Lock ${joinWithAnd(names)}`;
}

export function describeRounds(result: LockResult): string {
  const { plan, parts, trials = [], seed, durationMs } = result;
  const { hotKeys, profile } = plan;
  const rounds = `${plural(plan.rounds * (parts?.done ?? 1), "round")} of ${formatDuration(plan.roundMs)}`;
  const andTrials = trials.length > 0 ? ` and ${plural(trials.length, "trial")}` : "";
  const keys = hotKeys ? ` on ${plural(hotKeys.count, "key")}, held for ${formatDuration(hotKeys.holdMs)}` : "";
  const faults = PROFILE_WORDS.get(profile) ?? escapeAndTruncate(profile ?? "", 60);
  return `${rounds}${andTrials}${keys}, ${faults} faults, seed ${seed}, ${formatRunDuration(durationMs)}.${describeParts(result)}`;
}

const PROFILE_WORDS = new Map<string | null, string>([
  [null, "custom"],
  ["none", "no"],
  ["article", "default"],
  ["crashes", "crashes and the default"],
]);

function describeParts({ parts, simulated }: LockResult): string {
  if (!parts) return "";
  const { planned, done, shown } = parts;
  if (!simulated)
    return `${done < planned ? ` ${formatNumber(planned)} rounds were planned.` : ""} The stored history is that of round ${formatNumber(shown)}.`;
  const ran = done < planned ? `ended after part ${done} of ${planned}` : `had ${plural(done, "part")}`;
  return ` The run ${ran}. Only part ${shown} is stored, so the per-round details cover only that part.`;
}

/** The one-screen terminal summary of a lock run without defects. */
export function summariseForTerminal(result: LockResult): TerminalSummary {
  const blocksOf = (table: ReportTable | undefined): ReportBlock[] => (table ? [{ table }] : []);
  const figures = [...blocksOf(headlineTable(result)), ...stageTables(result), ...blocksOf(assertionTable(result))];
  const conditions = [
    ...describeQueueSettings(result),
    ...explainBacklog(result),
    ...describeLatencyGrowth(result),
    ...describeMemoryUse(result),
    ...listCostsInRedis(result),
    ...explainMissingPeakThroughput(result),
  ];
  if (result.status === "passed")
    return {
      figures,
      notes: [...adviseOnJobHandler(result), ...listNotGuaranteed(result), ...conditions, ...listNotTested(result)],
    };
  return { figures, isForEveryVerdict: true, notes: conditions };
}

/** The tolerated failures that nearly all TTL locks share, which the terminal summarizes in one line. */
const USUAL_LIMITS = [
  NOT_GUARANTEED_MESSAGES["outlived lease"],
  NOT_GUARANTEED_MESSAGES["late grant"],
  NOT_GUARANTEED_MESSAGES["lost writes"],
];
const USUAL_LIMITS_LINE =
  "Not guaranteed: exclusion if a job, a pause or an acquire outlasts the TTL, or Redis loses writes.";

/** The tolerated failures of each lock in one sentence, without the advice that the report adds. */
function listNotGuaranteed(result: LockResult): string[] {
  const byMessage = groupBy(result.limits, ({ message }) => message);
  const hasUsual = USUAL_LIMITS.every(
    (message) => byMessage.get(message)?.length === locksWithoutBaselines(result).length,
  );
  const others = [...byMessage].filter(([message]) => !(hasUsual && USUAL_LIMITS.includes(message)));
  const limits = others.map(([message, same]) => {
    const [what = ""] = message.split(/\.(?: |$)/);
    const locks =
      same.length < locksWithoutBaselines(result).length
        ? ` by ${joinWithAnd(same.flatMap(({ arm }) => arm ?? []))}`
        : "";
    const [guarantee, ...condition] = what.split(" if ");
    return { lead: `Not guaranteed${locks}: ${guarantee}`, condition: condition.map((part) => ` if ${part}`).join("") };
  });
  const lines = [...groupBy(limits, ({ lead }) => lead)].map(
    ([lead, same]) => `${lead}${same.map(({ condition }) => condition).join(", or")}.`,
  );
  return hasUsual ? [USUAL_LIMITS_LINE, ...lines] : lines;
}

function listNotTested({ power, config, plan, leftOut = [] }: LockResult): string[] {
  if (power === null) return [];
  // Omit the terminal's "Not tested" lines for renewal and fencing if the lock lacks those features. The full report
  // lists them.
  const skipped = leftOut.filter((line) => !/^(renewal|fencing): the lock/.test(line));
  const lines = skipped.map((line) => `Not tested: ${line}.`);
  // Suggest no next step if the job handler uses a "done" marker, because the report's advice on that handler already
  // gives one.
  if (plan.handler === "done marker") return lines;
  return [
    ...lines,
    String(config.lock) === "set-nx"
      ? "Next: test yours with `harness app --bullmq QUEUE -- node worker.js`, or `explore --lock FILE`."
      : "Not tested: your own worker code. Use `harness app` for that.",
  ];
}
