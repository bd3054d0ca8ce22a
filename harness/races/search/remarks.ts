// The warnings and coverage notes that accompany a scenario verdict.

import { ATOMIC } from "../../contracts/app-scenario.ts";
import { redactSecrets, redactSecretsIn } from "../../core/secrets.ts";
import { formatMilliseconds } from "../../core/words.ts";
import type { VerdictCaveats } from "../../search/observed.ts";
import { requireHarmless } from "../../service/assumptions.ts";
import { ANY_KEY, shareAnyResource, writesRows } from "../../service/data/access.ts";
import { isFileTable } from "../../service/data/job-files.ts";
import { formatStatus, isAccepted, isSuccess } from "../../service/data/outcome.ts";
import { describeReusedKey } from "../../service/providers/idempotency-keys.ts";
import { type ScenarioOutline, testsClientRetry } from "../../service/scenario/trial.ts";
import { type Warning, warning } from "../../verdict/warnings.ts";
import { describeDifferences, describeSequentialOrder } from "../judge/harm.ts";
import { diffResponseBodies, isViolation } from "../judge/judge.ts";
import { findDuplicateTokens, findTimestampFields } from "../judge/noise.ts";
import { describeFailure, listFailedReadStatuses } from "./coverage.ts";
import type { JudgedRun } from "./judge-run.ts";
import type { Profiler } from "./profiler.ts";
import { changesNothing, onlyReads } from "./routes.ts";

/** Names the scenario and routes that a warning refers to. A recorded request is already named after its route. */
function describeScenarioAndRoutes({ name, recorded }: ScenarioOutline, routes: readonly string[]): string {
  if (recorded) return recorded.origin ?? "";
  const parts = [...(name === "default" ? [] : [`scenario ${name}`]), ...routes];
  return parts.length > 0 ? `(${parts.join(", ")})` : "";
}

export function collectWarnings(
  { outline, idle, runner }: Profiler,
  { schedule: { trial }, run, ruling }: JudgedRun,
): VerdictCaveats {
  const remarks: VerdictCaveats = { warnings: {}, limits: [], assumptions: [], masked: [] };
  if (!ruling) return remarks;
  const { grade, nearest, masks } = ruling;
  const { answers, probe } = run.outcome!;
  const played = trial.actions.toSorted().join(" and ");
  const routes = [...new Set(answers.flatMap(({ route }) => route ?? []))].sort();
  const locate = (text: string) => `${text} ${describeScenarioAndRoutes(outline, routes)}`.trim();
  const warn = (subject: string, text: Warning) => {
    remarks.warnings[`${outline.name} ${subject}`] = text;
  };
  const doubt = (subject: string) => {
    remarks.untested = [...(remarks.untested ?? []), ...requireHarmless(runner.subject, subject)];
  };
  const noteLimit = (text: string) =>
    remarks.limits.push({ property: ATOMIC, message: `After a fault, ${played} ${text}.`, needsExample: true });
  // The report lists the fields that were not compared. Omit database-generated columns and timestamps from that list,
  // because users expect those.
  const generated = Object.entries(idle.catalog.tables).flatMap(([name, table]) =>
    (table.generated ?? []).map((column) => `${name}.${column}`),
  );
  const obvious = new Set([
    ...generated,
    ...[run.outcome!, ...ruling.comparisons.map(({ baseline }) => baseline)].flatMap(findTimestampFields),
  ]);
  remarks.masked = [...masks.noise].filter((field) => !field.startsWith("answer of ") && !obvious.has(field));
  for (const endpoint of (!isViolation(ruling) && run.outcome!.reusedKeys) || [])
    warn(`reuses a key of ${endpoint}`, warning("scenario: rejected key", locate(describeReusedKey(endpoint))));
  if (run.deadlock && !isViolation(ruling))
    warn(
      `${played} deadlock`,
      warning("scenario: rejected request", locate(`${played} ran concurrently. ${run.deadlock}`)),
    );
  if (grade === "repeated call") noteLimit(`repeats ${nearest.data[0]!.table}, as --guarantee at-least-once allows`);
  if (grade !== "held") return redactSecretsIn(remarks);
  if (probe && probe.waitedMs > 0)
    noteLimit(`is refused until its lock expires. It worked again ${formatMilliseconds(probe.waitedMs)} later`);
  const equal = ruling.comparisons.filter(({ data }) => data.length === 0);
  const seeming = answers.filter(isSuccess);
  if (testsClientRetry(trial) && equal.every(({ order }) => order.actions.length < seeming.length)) {
    if (isAccepted(seeming[0]!)) doubt(`success of ${played} without an effect`);
    warn(
      `${played} failed`,
      warning(
        "scenario: success without effect",
        locate(
          `After a fault, ${played} got ${seeming[0]!.status} and had no effect. Holdfast counted that response as an error, because its body or Location differs from that of a success.`,
        ),
      ),
    );
  }
  const refused = answers.find((answer) => !answer.isBusy && nearest.order.answers?.includes(answer) === false);
  if (refused && !outline.recorded)
    warn(
      `${played} refused`,
      warning(
        "scenario: rejected request",
        locate(
          `When ${played} overlapped, ${refused.action} got ${refused.status} and had no effect. Holdfast assumed an optimistic-locking conflict.`,
        ),
      ),
    );
  const baselines = equal.map(({ baseline }) => baseline);
  for (const field of findDuplicateTokens(run.outcome!, baselines, masks.noise)) {
    doubt(`repeated value in ${field}`);
    warn(
      `repeats ${field}`,
      warning(
        "scenario: repeated token",
        locate(
          `${played} left the same value twice in ${field}, which never happens sequentially. If the value must be unique, like an invoice number, this is a race condition.`,
        ),
      ),
    );
  }
  const rejected = nearest.baseline.answers.find((answer) => !isAccepted(answer));
  if (outline.recorded && rejected && nearest.statuses.length > 0 && answers.every(isAccepted))
    warn(
      `${played} twice`,
      warning(
        "scenario: double success",
        locate(
          `${outline.name}: two concurrent requests both succeeded, although sequentially one gets ${formatStatus(rejected)}. This is only a warning, because the data is correct and the route appears to just set a state.`,
        ),
      ),
    );
  const bodies = diffResponseBodies(ruling);
  if (bodies.length > 0)
    warn(
      played,
      warning(
        "scenario: other response bodies",
        locate(
          `${played} overlapped, and left the right state. But their responses differ from those of ${describeSequentialOrder(nearest.order)}: ${describeDifferences(bodies).join("  ")}`,
        ),
      ),
    );
  return redactSecretsIn(remarks);
}

export function listScenarioWarnings(profiler: Profiler): Warning[] {
  const { idle, profiles, outline } = profiler;
  const refused = outline.recorded ? [] : [...profiles.values()].filter(({ answer }) => !isSuccess(answer));
  return [
    ...idle.refusals.map((text) => warning("scenario: fails alone", text)),
    ...refused.map(({ answer }) =>
      warning(
        "scenario: fails alone",
        redactSecrets(
          `${describeFailure(answer)} ${describeScenarioAndRoutes(outline, answer.route ? [answer.route] : [])}`.trim(),
        ),
      ),
    ),
    ...(listFailedReadStatuses(profiler).includes(404)
      ? [
          warning(
            "scenario: observe gets 404",
            `A request in the scenario's observe function always gets 404. Check its path. ${describeScenarioAndRoutes(outline, [])}`.trim(),
          ),
        ]
      : []),
    ...outline.ignore
      .filter((entry) => !isIgnoreEntryUsed(entry, profiler))
      .map((entry) =>
        warning(
          "scenario: unused ignore entry",
          `The scenario's ignore list has "${entry}", which matches no table, column or host in this run. Check its spelling.`,
        ),
      ),
  ];
}

function isIgnoreEntryUsed(entry: string, { idle, outline, seenNames }: Profiler): boolean {
  const { tables } = idle.catalog;
  const fields = [
    ...Object.entries(tables).flatMap(([name, { columns }]) => columns.map((column) => `${name}.${column}`)),
    ...[...seenNames].filter((name) => !Object.hasOwn(tables, name)),
  ];
  return (
    Object.hasOwn(tables, entry) ||
    isFileTable(entry) ||
    (outline.ignoredCalls ?? []).includes(entry) ||
    outline.hosts.some((host) => host === entry || host.startsWith(`${entry}:`)) ||
    fields.some((field) => `${entry}.`.startsWith(`${field}.`))
  );
}

const writesUncheckedRedisKeys = ({ profiles, outline }: Profiler): boolean =>
  !outline.isJob &&
  !outline.comparedKeys?.includes(ANY_KEY) &&
  [...profiles.values()].some(
    ({ commands, reads }) =>
      reads.length === 0 &&
      commands.some(
        ({ words, isWrite, writes }) => words && isWrite && !shareAnyResource(writes, outline.comparedKeys ?? []),
      ),
  );

/** Lists the data and situations that this run did not check, for the report's "Not tested" section. */
export function listUncomparedData(profilers: readonly Profiler[], masked: ReadonlySet<string>): string[] {
  const idleRoutes = profilers
    .filter((profiler) => changesNothing(profiler) && !onlyReads(profiler))
    .map(({ outline }) => outline.name);
  const unasked = new Set(
    profilers.flatMap(({ idle: { activity }, timerTables }) => [...activity.calls, ...activity.tables, ...timerTables]),
  );
  const unpaused = new Set(
    profilers
      .flatMap(({ profiles }) => [...profiles.values()].flatMap(({ commands }) => commands))
      .filter((command) => command.autocommit === "unpausable" && writesRows(command))
      .map(({ at }) => at.command),
  );
  return [
    ...(unpaused.size > 0
      ? [`pauses inside COPY, or inside SQL that contains its own COMMIT (${[...unpaused].join(", ")})`]
      : []),
    ...(idleRoutes.length > 0 ? [`routes that changed nothing (${idleRoutes.join(", ")})`] : []),
    ...(profilers.some(writesUncheckedRedisKeys)
      ? ["the values in Redis (a scenario can read them with observe)"]
      : []),
    ...(profilers.some(({ outline }) => outline.comparedKeys?.length)
      ? [`keys in Redis that have a TTL${profilers[0]!.outline.isJob ? " of a day or less" : ""}`]
      : []),
    "the values of generated ids and past times",
    ...(masked.size > 0 ? [`values that differ between identical runs (${[...masked].sort().join(", ")})`] : []),
    ...(unasked.size > 0 ? [`data that the service also sends or writes while idle (${[...unasked].join(", ")})`] : []),
    ...(profilers.some(({ outline }) => outline.hosts.length > 0)
      ? ["reports to Sentry, OpenTelemetry and Elastic APM"]
      : []),
  ];
}
