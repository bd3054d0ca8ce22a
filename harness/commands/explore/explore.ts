import { randomInt } from "node:crypto";
import { relative, sep } from "node:path";
import { rootCauseOfSchedule } from "../../../reports/evidence/schedule-cause.ts";
import { plural } from "../../../reports/format.ts";
import type { Finding } from "../../contracts/check.ts";
import type { LockSearchFaultName } from "../../contracts/command-fault.ts";
import { isSetByUser, type ResolvedOptions } from "../../core/config/option.ts";
import { invalidOptionsError } from "../../core/errors.ts";
import type { Defect } from "../../lock/explore/defects.ts";
import { type ExploreOptions, exploreLock, type LockExploration } from "../../lock/explore/explore.ts";
import { type LockUnderSearch, planOfSchedule } from "../../lock/explore/play.ts";
import {
  describeScheduleSteps,
  type KnownDefect,
  parseKnownDefect,
  parseSchedule,
  type Schedule,
  serializeSchedule,
  TTL_MS,
} from "../../lock/explore/schedule.ts";
import { propertiesOfAbortedSearch } from "../../lock/explore/table.ts";
import { listNotGuaranteed } from "../../lock/judge.ts";
import { judgeLongUse } from "../../lock/leaks/judge.ts";
import type { MatrixLock } from "../../lock/matrix/cells.ts";
import { resolveCustomCheckFiles } from "../../lock/own-checks.ts";
import type { ExploredDefect, ExploreResult } from "../../results/explore-schema.ts";
import { sandboxOptions } from "../../sandbox/options.ts";
import { MIN_SCHEDULES } from "../../search/minimum-depth.ts";
import type { SearchBudget } from "../../search/pool.ts";
import type { Limit } from "../../verdict/property.ts";
import { mergePropertyResults } from "../../verdict/verdict.ts";
import { exploreOptions } from "../config/command-options.ts";
import { commonOptions, knownFindingsOptions } from "../config/common-options.ts";
import { baseFolderOfOption } from "../config/config-file.ts";
import type { CommandIo } from "../io.ts";
import {
  findTestRunner,
  formatTestFile,
  generateExploreTestBody,
  nameTestFile,
  type RegressionTest,
  type TestRunner,
} from "../regression-test.ts";
import { type CommandRequestContext, type ResolvedCommandOptions, resolveCommandOptions } from "../request.ts";
import { type RecordedRun, type Run, recordRun } from "../run.ts";
import { toSearchProgressState } from "../search-progress.ts";
import {
  applyCallOptionToLocks,
  applyRenewsOptionToLocks,
  findMatrixLocks,
  formatCommandWithoutLockOption,
  matrixWorkloads,
  refuseUnusedRenews,
} from "../workloads.ts";
import { withRelativeSourceLocations } from "./defect-source.ts";
import { announceDefects, sortDefectsBySeverity, storeDefect, storePlan } from "./found-defects.ts";
import { storeLongUse } from "./long-use.ts";
import { statusOfSearch, toStoredFinding } from "./status.ts";

export const exploreOptionTable = {
  ...exploreOptions,
  ...sandboxOptions,
  ...knownFindingsOptions,
  ...commonOptions,
} as const;

interface ExploreRequest extends ResolvedCommandOptions {
  subject: LockUnderSearch;
  seed: number;
  budget: SearchBudget;
  skipFaults: readonly LockSearchFaultName[];
  cores: number | undefined;
  /** A schedule to replay instead of searching. */
  schedule: Schedule | undefined;
  /**
   * The defect that `schedule` originally exposed. If the replay no longer reproduces it, a short search looks for it.
   */
  defect: KnownDefect | undefined;
  /** The lock's name or path in generated regression tests. */
  lockInTests: string;
  testRunner: TestRunner;
}

/**
 * Validates the options of `harness explore --lock`.
 * @param given the schedule and defect from a regression test. Without them, the command searches
 * @throws UsageError if the lock does not exist, or the schedule cannot be replayed
 */
export async function makeExploreRequest(
  options: ResolvedOptions<typeof exploreOptionTable>,
  context: CommandRequestContext,
  given: { schedule?: unknown; defect?: unknown } = {},
): Promise<ExploreRequest> {
  const { values, origins } = options;
  const texts = applyCallOptionToLocks([values.lock], values.call, origins);
  const [lock] = await findMatrixLocks(
    applyRenewsOptionToLocks(texts, values.renews, origins),
    baseFolderOfOption(origins.lock, context),
    true,
    formatCommandWithoutLockOption("explore", exploreOptionTable, options),
  );
  refuseUnusedRenews(texts, values.renews, origins);
  if (lock!.queue) {
    throw invalidOptionsError(
      `${lock!.name} is a queue's built-in lock, which harness explore does not support yet. Test it with \`harness matrix --lock ${lock!.name}\`.`,
    );
  }
  const subject = await prepareLockForSearch(
    lock!,
    await resolveCustomCheckFiles(values.check, baseFolderOfOption(origins.check, context)),
  );
  const schedule = given.schedule === undefined ? undefined : parseSchedule(given.schedule);
  const defect = given.defect === undefined ? undefined : parseKnownDefect(given.defect, subject.checks !== undefined);
  // Require both options. If the lock's commands change, `schedule` no longer triggers its faults, and the test must
  // search for `defect`.
  if (!defect !== !schedule)
    throw invalidOptionsError(
      "The options `schedule` and `defect` must be used together. `harness explore` writes a test that has both.",
    );
  if (schedule) planOfSchedule(schedule, subject);
  if (origins.faults?.kind === "flag" || origins.faults?.kind === "code")
    throw invalidOptionsError("--faults is for a simulation. For a lock, name the faults to skip with --skip-faults.");
  for (const key of ["shard", "agents", "shards"] as const)
    if (origins[key]?.kind === "flag" || origins[key]?.kind === "code")
      throw invalidOptionsError(
        `--${key} is for simulations: a lock search cannot be sharded. Remove it, or name a simulation.`,
      );
  if (values.schedules !== undefined && isSetByUser(origins.time))
    throw invalidOptionsError("--schedules and --time both limit the search: use only one of them.");
  const minSchedules = isSetByUser(origins.time) ? undefined : MIN_SCHEDULES.lock;
  const seed = values.seed ?? randomInt(2 ** 32);
  return {
    ...(await resolveCommandOptions("explore", exploreOptionTable, options, context, { seed })),
    // Ignore known findings in a regression test, which must fail until the defect is fixed.
    ...(schedule && { accepted: undefined }),
    subject,
    seed,
    budget: values.schedules === undefined ? { timeMs: values.time, minSchedules } : { schedules: values.schedules },
    skipFaults: values.skipFaults,
    cores: values.cores,
    schedule,
    defect,
    lockInTests: formatLockArgument(lock!, context.cwd),
    testRunner: findTestRunner(context.cwd),
  };
}

export async function prepareLockForSearch(lock: MatrixLock, checks?: readonly string[]): Promise<LockUnderSearch> {
  const workloads = await matrixWorkloads();
  const jobs = Object.fromEntries(["webhook", "invoice", "fails-once"].map((name) => [name, workloads.job(name)]));
  return { lock, queue: workloads.queue("streams").module, jobs, checks };
}

/**
 * Returns a check of whether the lock also fails on real processes. Undefined for built-in locks, which are known to
 * simulate correctly.
 */
export function makeRealProcessCrossCheck(
  subject: LockUnderSearch,
  run: Run<"lock"> | Run<"explore">,
  io: CommandIo,
): ExploreOptions["failsOnRealProcesses"] {
  if (subject.lock.family !== "own") return undefined;
  return async () => (await import("../lock/unsearched.ts")).failsOnRealProcesses(subject, run, io);
}

/** The `--lock` value for printed commands and generated tests. A user's module path is made relative to `cwd`. */
export function formatLockArgument({ family, text, module: { path } }: MatrixLock, cwd: string): string {
  const way = relative(cwd, path).replaceAll(sep, "/");
  return family === "own" && text.startsWith(path) ? text.replace(path, way.startsWith(".") ? way : `./${way}`) : text;
}

/** Searches a lock for defects (`harness explore`) and stores the result. The caller generates the reports. */
export async function recordExploreRun(request: ExploreRequest, io: CommandIo): Promise<RecordedRun<ExploreResult>> {
  return await recordRun({ kind: "explore", request, io }, (run) => exploreAndStore(request, run, io));
}

async function exploreAndStore(request: ExploreRequest, run: Run<"explore">, io: CommandIo): Promise<ExploreResult> {
  const { subject, seed, budget, skipFaults, cores, schedule, defect: named } = request;
  let defects: readonly Defect[] = [];
  let stored = storeDefects(defects, request, run, io.cwd);
  const unfinished = (statusReason: string): ExploreResult => ({
    schema: "harness.result/1",
    kind: "explore",
    ...run.envelope(),
    status: "interrupted",
    statusReason,
    seed,
    config: request.config,
    replay: request.replay,
    ...stored,
    lock: subject.lock.name,
    client: subject.lock.suppliedClient?.name,
    ttlMs: TTL_MS,
    tried: { schedules: 0, takeOverOrders: 0, lastNewOrder: 0 },
    suspicions: [],
    margins: [],
    warnings: [],
  });
  run.begin((reason) => ({
    ...unfinished(reason),
    ...(defects.some(({ inherent }) => !inherent) && {
      properties: propertiesOfAbortedSearch(subject.lock.name, defects, reason),
    }),
  }));
  const startedMs = performance.now();
  const explored = await exploreLock(subject, {
    seed,
    budget,
    skipFaults,
    cores,
    hasKnownFindings: run.hasKnownFindings(subject.lock.name),
    known: schedule && named && { schedule, defect: named },
    failsOnRealProcesses: schedule ? undefined : makeRealProcessCrossCheck(subject, run, io),
    signal: io.signal,
    supervisor: await run.supervisor(),
    onDefects(all) {
      announceDefects(all.slice(defects.length), run.listKnownFindings(subject.lock.name), io);
      defects = all;
      // Store the defects as they are found, so that they survive an interrupted search.
      stored = storeDefects(defects, request, run, io.cwd);
    },
    onProgress: (progress) =>
      run.showAndSave({
        ...toSearchProgressState(progress, performance.now() - startedMs),
        violations: defects.filter(({ inherent }) => !inherent).length,
      }),
  });
  const longUse = storeLongUse(explored.longUse, { arm: subject.lock.name, cwd: io.cwd });
  const ofLongUse = judgeLongUse(longUse.leaks, longUse.waiters);
  const properties = mergePropertyResults([...explored.properties, ...ofLongUse.properties]);
  const { tried, leftOut, limits, further, suspicions, margins, warnings } = explored;
  const { status, statusReason } = statusOfSearch(properties, plural(tried.schedules, "schedule"));
  const assumptions = [subject.lock.suppliedClient?.warning ?? []].flat();
  if (explored.gap && status !== "failed" && !schedule) {
    const judged = await (await import("./real-trials.ts")).judgeLockOnRealProcesses(request, explored.gap, run, io);
    if (judged)
      return { ...unfinished(statusReason), ...judged, warnings: [...assumptions, ...(judged.warnings ?? [])] };
  }
  return {
    ...unfinished(statusReason),
    status,
    properties,
    ...longUse,
    leftOut: [...leftOut, ...ofLongUse.leftOut],
    limits: limits.flatMap((limit) => withMargin(limit, margins)),
    findings: [...stored.findings, ...further.map(toStoredFinding), ...ofLongUse.findings],
    replay: (schedule && stored.defects[0]?.replay) ?? request.replay,
    tried,
    suspicions: suspicions.map(({ tag, findings, schedule }, index) => ({
      tag,
      message: findings[0]!.message,
      blockedMs: findings[0]!.blockedMs,
      fix: findings[0]!.diagnosis?.fix,
      steps: describeScheduleSteps(schedule),
      replay: storePlan(`suspicion-${index + 1}.json`, planOfSchedule(schedule, subject), run, io.cwd),
    })),
    ownTtlMs: explored.ownTtlMs,
    margins,
    warnings: [...assumptions, ...warnings],
  };
}

/**
 * Maps a failure that no TTL lock can prevent to the fault that causes it, so that the report can say how long that
 * fault may safely last.
 */
const MARGIN_OF: Readonly<Record<string, string>> = { "outlived lease": "worker-stop", "late grant": "delay-reply" };

function withMargin(finding: Finding, margins: LockExploration["margins"]): Limit[] {
  const margin = margins.find(({ fault, breaksMs }) => fault === MARGIN_OF[finding.limit ?? ""] && breaksMs !== null);
  return listNotGuaranteed([finding]).map((line) =>
    margin ? { ...line, message: `${line.message} ${margin.told}` } : line,
  );
}

/**
 * Writes each defect's plan and test. Defect 1 is the one that a regression test asked for, or else the most severe.
 */
function storeDefects(
  defects: readonly Defect[],
  request: ExploreRequest,
  run: Run<"explore">,
  cwd: string,
): Pick<ExploreResult, "defects" | "findings"> {
  const isAsked = ({ tag, inherent }: Defect) => Number(!inherent && tag === request.defect?.tag);
  const inOrder = sortDefectsBySeverity(defects).toSorted((a, b) => isAsked(b) - isAsked(a));
  const findings = inOrder.flatMap((defect) => [...defect.findings, ...defect.consequences]);
  return {
    defects: inOrder.map((defect, index) => store(defect, { number: index + 1, findings, request, run, cwd })),
    findings: findings.map((finding) => toStoredFinding(withRelativeSourceLocations(finding, cwd))),
  };
}

/**
 * Writes a lock defect's files to the run folder: the plan of its smallest failing schedule, and a regression test that
 * replays it.
 */
function store(
  defect: Defect,
  {
    number,
    findings: all,
    request: { subject, seed, skipFaults, defect: known, lockInTests, testRunner },
    run,
    cwd,
  }: {
    number: number;
    findings: Defect["findings"];
    request: ExploreRequest;
    run: Run<"explore">;
    cwd: string;
  },
): ExploredDefect {
  const { findings, schedule } = defect;
  const test = makeLockRegressionTest({
    lock: lockInTests,
    check: subject.checks?.map((path) => relative(cwd, path).replaceAll(sep, "/")),
    skipFaults: skipFaults.length > 0 ? skipFaults : undefined,
    title: `${subject.lock.name}: ${rootCauseOfSchedule(findings).title}`,
    schedule,
    defect: { tag: defect.tag, seed: known?.seed ?? seed, foundAfter: defect.foundAfter },
  });
  // A jest project also gets the node:test file, because users' scripts may expect defect-N.regression.mjs.
  const runners: TestRunner[] = testRunner === "jest" ? ["jest", "node:test"] : [testRunner];
  // A failure inherent to all TTL locks is tolerated, so a regression test for it could never fail.
  const testFiles = defect.inherent ? [] : runners.map((runner) => nameTestFile(`defect-${number}`, runner));
  for (const each of testFiles) run.storing(() => run.folder.writeFile(each.name, formatTestFile(each, [test])));
  return { ...storeDefect(defect, { number, findings: all, subject, run, cwd }), test: testFiles[0]?.name };
}

interface TestedDefect {
  /** `lock`, `check` and `skipFaults` are passed to `explore()` in the generated test. */
  lock: string;
  check?: readonly string[] | undefined;
  skipFaults?: readonly string[] | undefined;
  /** The name of the test. It describes the defect. */
  title: string;
  schedule: Schedule;
  defect: KnownDefect;
}

/** Generates a regression test that replays a lock's failing schedule, and fails until the defect is fixed. */
export const makeLockRegressionTest = ({ title, schedule, defect, ...options }: TestedDefect): RegressionTest => ({
  title,
  comment: [
    "This replays one schedule. If the lock passes it, a short search looks for the same defect, because the lock may have changed its commands since the schedule was recorded.",
  ],
  timeoutMs: 120_000,
  ...generateExploreTestBody(options, { schedule: serializeSchedule(schedule), defect }),
});
