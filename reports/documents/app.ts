import {
  type AppResult,
  type CrashSteps,
  type FaultOutcome,
  type FaultTrialOutcome,
  isCrashFailure,
  isOnlyStepped,
  listCrashes,
} from "../../harness/results/app-schema.ts";
import { capitalizeFirstWord } from "../../harness/results/causes.ts";
import { ASSUMPTIONS_PROPERTY, REFUSALS_PROPERTY } from "../../harness/verdict/property.ts";
import { nameOfTrial } from "../defects/app.ts";
import { type ReportBlock, type ReportDocument, repeatColumn, type TableCell } from "../document.ts";
import {
  escapeAndTruncate,
  formatDuration,
  formatNumber,
  formatRunDuration,
  interruptedHeadline,
  joinWithAnd,
  plural,
} from "../format.ts";
import { drawRunTimeChart } from "../html/charts/over-time.ts";
import { html, type Markup } from "../html/markup.ts";
import { listPropertyNamesInState } from "../summary/properties.ts";
import { faultDetails } from "./lock.ts";
import { addWorkerRows, workerHeadline } from "./worker.ts";

/** The report of `harness app`. */
export function buildAppReport(result: AppResult): ReportDocument {
  const { status, program, workers, roles, trials, seed, durationMs, locks, faults, faultsReason } = result;
  const processes =
    roles
      ?.map(
        (role) =>
          `${role.processes} × ${escapeAndTruncate(role.name, 40)} (${escapeAndTruncate(role.program.join(" "), 100)})`,
      )
      .join(", ") ?? `${plural(workers, "worker", "workers")} of ${escapeAndTruncate(program.join(" "), 200)}`;
  const table = trials
    ? trialTable(result, result.worker ? trials.filter(({ round }) => round > 0) : trials)
    : outcomeTable(result);
  const document: ReportDocument = {
    kind: "app report",
    setting: `${processes}, seed ${seed}, ${formatRunDuration(durationMs)}.`,
    evidence: [],
    sections: [
      ...(result.crashSteps
        ? [
            {
              id: "steps",
              title: "A worker crash at each step of one job",
              explainsDefects: listCrashes(result.crashSteps).some(isCrashFailure),
              blocks: stepTable(result.crashSteps),
            },
          ]
        : []),
      {
        id: "faults",
        title: trials ? "Trials" : "Faults",
        lead: faultsReason ?? undefined,
        blocks: faults.length === 0 ? table : [...table, { picture: () => overTime(result) }, ...faultDetails(faults)],
      },
      {
        id: "locks",
        title: "Locks",
        notInTerminal: locks.length === 0,
        blocks: [
          locks.length === 0
            ? "Holdfast detected no locking in your program's Redis commands."
            : { list: lockSentences(result) },
        ],
      },
      { id: "output", title: "Output", notInTerminal: status === "passed", blocks: outputLinks(result) },
    ],
  };
  return result.worker ? addWorkerRows(document, result, result.worker) : document;
}

const MARKS = {
  violation: { text: "✗ violation", tone: "bad" },
  limit: { text: "not guaranteed", tone: "plain" },
} as const;

function stepTable(crashes: CrashSteps): ReportBlock[] {
  const steps = listCrashes(crashes);
  const failure = crashes.isPartial ? "not confirmed" : MARKS.violation;
  const rows = steps.map((step): TableCell[] => [
    escapeAndTruncate(step.after, 60),
    step.outcome,
    step.backAfterMs === undefined ? "" : formatDuration(step.backAfterMs),
    isCrashFailure(step) ? failure : step.excuse ? MARKS.limit : "",
  ]);
  const note =
    '"Back within" is an upper bound. Holdfast advances the clocks in jumps, so the job may be picked up again much sooner.';
  const table: ReportBlock = {
    table: { head: ["Killed after", "Job", "Back within", "Failure"], align: ["text", "left", "right", "left"], rows },
  };
  const { ignored = [] } = crashes;
  const ignoredLines = [...new Set(ignored.map(({ reason }) => reason))].map((reason) => {
    const fields = ignored.filter((one) => one.reason === reason).map(({ field }) => escapeAndTruncate(field, 80));
    return `Ignored (${reason}): ${fields.join(", ")}.`;
  });
  return [table, ...(steps.some(({ backAfterMs }) => backAfterMs !== undefined) ? [note] : []), ...ignoredLines];
}

function trialTable({ outcomes }: AppResult, trials: readonly FaultTrialOutcome[]): ReportBlock[] {
  if (trials.length === 0) return [];
  const areCounted = !trials.some(({ isUncounted }) => isUncounted);
  const rows = trials.map((trial): TableCell[] => {
    const { offered, refused, lost, twice, recoveredAfterMs, harm, struck, sharesWith } = trial;
    return [
      nameOfTrial(trial),
      ...[offered, refused].map((figure) => (sharesWith === undefined ? formatNumber(figure) : "″")),
      ...(areCounted ? [lost, twice].map((figure) => formatNumber(figure)) : []),
      recoveredAfterMs === null ? { text: "never", tone: "bad" } : formatDuration(recoveredAfterMs ?? null),
      harm ? MARKS[harm] : struck ? "" : { text: "not tested", tone: "quiet" },
    ];
  });
  const head = [
    "Trial",
    "Jobs",
    "Rejected",
    ...(areCounted ? ["Lost", "Duplicated"] : []),
    "Recovered after",
    "Failure",
  ];
  const isShared = ({ id, harm }: FaultTrialOutcome) => harm && trials.some(({ sharesWith }) => sharesWith === id);
  const overlap = trials.some(isShared)
    ? ["″ marks faults that overlapped. A failure that cannot be attributed to one of them is listed under the first."]
    : [];
  const details = { details: "What the program did during each fault", blocks: outcomeTable({ outcomes }) };
  return [
    {
      table: {
        head,
        align: areCounted ? ["left", ...repeatColumn("right", 5), "left"] : ["left", "right", "right", "right", "left"],
        rows,
      },
    },
    ...overlap,
    ...(outcomes.length > 0 ? [details] : []),
  ];
}

/** The maximum number of rows in the fault table. result.json lists every fault. */
const MAX_ROWS = 30;

/** What the program did during each fault, and how soon it worked again. */
function outcomeTable({ outcomes }: Pick<AppResult, "outcomes">): ReportBlock[] {
  if (outcomes.length === 0) return [];
  const hasRequests = outcomes.some(({ requests }) => requests);
  const rows = outcomes
    .slice(0, MAX_ROWS)
    .map(({ name, target, did, recoveredAfterMs, requests }): TableCell[] => [
      `${escapeAndTruncate(name, 40)}${/^(worker|client):\d+$/.test(target) ? `, worker ${target.split(":")[1]}` : ""}`,
      { text: did, tone: did === "crashed" ? "bad" : "plain" },
      recoveredAfterMs === null ? { text: "never", tone: "bad" } : formatDuration(recoveredAfterMs ?? null),
      ...(hasRequests ? requestCells(requests) : []),
    ]);
  const head = ["Fault", "The program", "Recovered after", ...(hasRequests ? ["p50 / p99", "Answers"] : [])];
  return [
    {
      table: {
        head,
        align: hasRequests ? ["left", "left", "right", "right", "text"] : ["left", "left", "right"],
        rows,
      },
    },
  ];
}

function requestCells(requests: FaultOutcome["requests"]): TableCell[] {
  if (!requests) return ["", ""];
  const statuses = Object.entries(requests.statuses).map(
    ([status, count]) => `${formatNumber(count)} × ${status === "0" ? "none" : escapeAndTruncate(status, 10)}`,
  );
  return [
    requests.p99Ms === 0 ? "" : `${formatDuration(requests.p50Ms)} / ${formatDuration(requests.p99Ms)}`,
    statuses.join(", "),
  ];
}

function outputLinks({ output }: AppResult): ReportBlock[] {
  const files = output.filter((file) => /^output\/[\w.-]+$/.test(file));
  if (files.length === 0) return [];
  const links = () => html`<p>${files.map((file) => html`<a href="${file}">${file.slice("output/".length)}</a> `)}</p>`;
  return [{ picture: links, instead: "The workers' and commands' logs are in the output folder, next to the report." }];
}

function overTime({ series, seriesStepMs, jobs, faults }: AppResult): Markup {
  const counts = { offered: jobs.done, duplicated: jobs.twice };
  const arm = { name: "app", role: "lock" as const, series, seriesStepMs, jobs: counts };
  const ofRound = faults.filter(({ round }) => round === series[0]?.round);
  return drawRunTimeChart([{ arm, series: "s1", label: "all workers" }], ofRound, 0);
}

/** Open assumptions are stored as an untested property, but they need the user's answer, not another test. */
function unknownHeadline(properties: AppResult["properties"] = []): string {
  const checks = properties.filter(({ name }) => name !== ASSUMPTIONS_PROPERTY);
  const others = checks.filter(({ name }) => name !== REFUSALS_PROPERTY);
  const untested = listPropertyNamesInState("not tested", others);
  const sentences = [
    ...(untested === "" ? [] : [`Not tested: ${untested}.`]),
    ...(others.length < checks.length ? ["The sandbox blocked an operation."] : []),
  ];
  if (sentences.length > 0) return sentences.join(" ");
  return checks.length < properties.length ? "The verdict depends on a fact that only you can confirm." : "No verdict.";
}

/** The one-line verdict of a `harness app` report. */
export function appHeadline(result: AppResult): string {
  const { status, jobs, faults, properties, findings } = result;
  const { expected, done, twice, lost } = jobs;
  if (status === "interrupted") return interruptedHeadline;
  if (status === "unknown") return unknownHeadline(properties);
  if (isOnlyStepped(result))
    return workerHeadline(
      result.worker!,
      result.findings.some(({ fault }) => fault === null),
    );
  const all = formatNumber(Math.max(expected ?? 0, done));
  if (status === "passed") {
    const crashPoints = listCrashes(result.crashSteps).length;
    const except = result.limits.length > 0 ? ", apart from the failures listed as not guaranteed" : "";
    if (crashPoints > 0 && faults.length === 0)
      return `All checks passed at ${plural(crashPoints, "crash point", "crash points")}${except}.`;
    const injected = faults.length + crashPoints;
    const under = injected === 0 ? "without faults" : `with ${plural(injected, "fault", "faults")}`;
    const isPerfect = done > 0 && twice + lost === 0 && result.limits.length === 0;
    if (isPerfect)
      return `No job was done twice${expected === null ? "" : ", and none was lost"}: ${all} jobs, ${under}.`;
    return `All checks passed ${under}${except}.`;
  }
  const has = (check: string) => findings.some((finding) => finding.check === check);
  // Count only the lost or duplicated jobs that are violations. The run's totals may also include tolerated ones.
  const share = (check: string, total: number) => {
    const own = findings.filter((finding) => finding.check === check);
    const jobs = result.trials ? own.reduce((sum, { count }) => sum + count, 0) : total;
    return own.length > 0 && jobs > 0 && `${formatNumber(jobs)} of ${all} jobs ${jobs === 1 ? "was" : "were"}`;
  };
  const [undone, repeated] = [share("lost work", lost), share("duplicates", twice)];
  const isStuck = findings.some((one) => one.check === "recovery" && !(undone && one.class === "keeps losing"));
  const ofLocks = findings.flatMap((finding) => (finding.check === "locks" ? finding.class : []));
  const crashes = listCrashes(result.crashSteps).filter(isCrashFailure);
  if (
    crashes.length > 0 &&
    !result.redelivery?.counterexample &&
    findings.every(({ trial, fault }) => fault === "worker-kill" && result.trials?.[trial!]?.round === 0)
  )
    return crashes[0]!.kind
      ? `A crash of ${crashes[0]!.kind === "child process" ? "the job's child process" : "a worker with several jobs"} causes a failure.`
      : `A worker crash causes a failure at ${crashes.length} of the job's ${result.crashSteps?.steps.length} steps.`;
  const wrong = [
    (isStuck || (has("lost work") && !undone)) && "work did not resume",
    undone && `${undone} never done`,
    repeated && `${repeated} done twice`,
    result.redelivery?.counterexample !== undefined && "the job is not idempotent",
    has("cluster") && "Redis Cluster refused a command",
    has("check") && "the check failed",
    has("never") && "a worker printed a forbidden line",
    has("answers") && "requests waited too long",
    ofLocks.includes("lock too short") && "a lock expired while its holder was working",
    ofLocks.some((name) => name !== "lock too short") && "a worker deleted another worker's lock",
    has("crashes") && "a worker crashed",
    has("producer") && "the producer failed",
  ].filter((text) => typeof text === "string");
  return `${capitalizeFirstWord(joinWithAnd(wrong))}.`;
}

/** Describes each lock that the tested program used, with its TTL and its acquire and release counts. */
function lockSentences({ locks }: AppResult): string[] {
  return locks.slice(0, 8).map(({ name, of, leaseMs, granted, refused, extended, released }) => {
    const lease = leaseMs === null ? "never expires" : `expires after ${formatDuration(leaseMs)}`;
    const steps = [
      `acquired ${formatNumber(granted)} ×`,
      ...(refused > 0 ? [`refused ${formatNumber(refused)} ×`] : []),
      ...(extended > 0 ? [`renewed ${formatNumber(extended)} ×`] : []),
      released > 0 ? `released ${formatNumber(released)} ×` : "never released",
    ];
    return `${escapeAndTruncate(name, 80)}${of === null ? "" : ` (${escapeAndTruncate(of, 40)})`}: ${lease}, ${steps.join(", ")}.`;
  });
}
