import { randomInt } from "node:crypto";
import { availableParallelism } from "node:os";
import { basename, join } from "node:path";
import { z } from "zod";
import { lockRegistry } from "../../../workloads/locks/registry.ts";
import { scenarioRegistry } from "../../../workloads/matrix-cases/registry.ts";
import type { Scenario } from "../../contracts/scenario.ts";
import { didYouMean } from "../../core/config/nearest.ts";
import { flagName, isSetByUser, type ResolvedOptions } from "../../core/config/option.ts";
import { formatRerunCommand } from "../../core/config/rerun-command.ts";
import { expandSecretPlaceholders } from "../../core/config/secret-variables.ts";
import { invalidOptionsError, UsageError } from "../../core/errors.ts";
import { formatFaults } from "../../faults/plan-language/parse.ts";
import { faultRegistry } from "../../faults/registry.ts";
import { assembleMatrixResult, expectationsOf, type SelfTestExpectation } from "../../lock/matrix/assemble-matrix.ts";
import { planMatrixCell } from "../../lock/matrix/cell-plan.ts";
import {
  type LockScenarioCell,
  listMatrixCells,
  type MatrixCellOutcome,
  type MatrixLock,
  type MatrixWorkloads,
} from "../../lock/matrix/cells.ts";
import { type MatrixProgress, runMatrixCells } from "../../lock/matrix/run-matrix.ts";
import { lockOptions } from "../../lock/options.ts";
import type { MatrixCell, MatrixResult } from "../../results/matrix-schema.ts";
import { openRunFolder, PLAN_FILE, readResult } from "../../results/store.ts";
import { readStoredPlan } from "../../results/stored-document.ts";
import { sandboxOptions } from "../../sandbox/options.ts";
import { SIMULATED } from "../../simulation/servers/server-faults.ts";
import { warning } from "../../verdict/warnings.ts";
import { matrixOptions } from "../config/command-options.ts";
import { commonOptions } from "../config/common-options.ts";
import { baseFolderOfOption, resolveOptionPath } from "../config/config-file.ts";
import type { CommandIo } from "../io.ts";
import { type CommandRequestContext, type ResolvedCommandOptions, resolveCommandOptions } from "../request.ts";
import { type RecordedRun, recordRun } from "../run.ts";
import { findRunFolder } from "../stored-run.ts";
import { formatHelpTable, type ProgressDisplay, wrapAtSpaces } from "../terminal.ts";
import {
  applyCallOptionToLocks,
  applyRenewsOptionToLocks,
  findMatrixLocks,
  formatCommandWithoutLockOption,
  matrixWorkloads,
  refuseUnusedRenews,
} from "../workloads.ts";

const { redisBin, virtual } = lockOptions;

export const matrixOptionTable = { ...matrixOptions, redisBin, virtual, ...sandboxOptions, ...commonOptions } as const;

type MatrixFlags = ResolvedOptions<typeof matrixOptionTable>;

const planSchema = z.object({
  schema: z.literal("harness.plan/1"),
  kind: z.literal("matrix"),
  seed: z.int(),
  repeat: z.int().positive(),
  shard: z.object({ index: z.int().nonnegative(), count: z.int().positive() }).optional(),
  /** The values of --lock. Files have their absolute path. */
  locks: z.array(z.string()),
  scenarios: z.array(z.string()),
  /** True with --self-test, which runs only the lock/scenario pairs that have an expected verdict. */
  selfTest: z.boolean().optional(),
  /** True if every lock/scenario pair of the matrix runs in virtual time. */
  virtual: z.boolean().optional(),
});

/** The plan of `harness matrix`, which tests each lock in each failure scenario. It is stored as plan.json. */
export type MatrixPlan = z.infer<typeof planSchema>;

/** The checked options of `harness matrix`. */
interface MatrixRequest extends ResolvedCommandOptions {
  plan: MatrixPlan;
  locks: readonly MatrixLock[];
  scenarios: readonly Scenario[];
  cells: readonly LockScenarioCell[];
  workloads: MatrixWorkloads;
  /** For --self-test: the verdict that each lock/scenario pair must have. */
  expectations?: readonly SelfTestExpectation[] | undefined;
  sideBySide: number;
  failOn: readonly MatrixCell["verdict"][];
  /** For --resume: the folder of the earlier matrix run, whose missing lock/scenario pairs this run completes. */
  resumed?: string | undefined;
  /** Returns the command that reruns one lock in one scenario. */
  replayOf(lock: MatrixLock, scenario: Scenario): string;
  redisBin?: string | undefined;
}

/**
 * Validates the options of `harness matrix` and builds its plan, without starting the run.
 * @throws UsageError or UnavailableError
 */
export async function makeMatrixRequest(options: MatrixFlags, context: CommandRequestContext): Promise<MatrixRequest> {
  const { values, origins } = options;
  const { resume } = values;
  const resumed =
    resume === undefined ? undefined : findRunFolder(resume, { cwd: baseFolderOfOption(origins.resume, context) });
  if (resumed !== undefined) refuseBesideResume(options);
  if (values.shard !== undefined && !isSetByUser(origins.seed)) {
    throw invalidOptionsError(
      "--shard requires --seed, so that all shards split the same matrix. Give every shard the same --seed.",
    );
  }
  const stored = resumed === undefined ? undefined : readMatrixPlan(resumed);
  if (values.selfTest) refuseBesideSelfTest(options);
  const expectations = listSelfTestExpectations(
    stored?.selfTest === undefined ? { selfTest: values.selfTest } : stored,
  );
  const tested = expectations && [...new Set(expectations.map(({ lock }) => lock))];
  const scenarios = findMatrixScenarios(stored?.scenarios ?? values.scenario);
  const texts =
    stored?.locks ??
    tested ??
    applyRenewsOptionToLocks(applyCallOptionToLocks(values.lock, values.call, origins), values.renews, origins);
  const locks = await findMatrixLocks(
    texts,
    baseFolderOfOption(origins.lock, context),
    values.virtual,
    formatCommandWithoutLockOption("matrix", matrixOptionTable, options),
  );
  if (!stored?.locks && !tested) refuseUnusedRenews(texts, values.renews, origins);
  refuseTwice(
    "lock",
    locks.map(({ name }) => name),
  );
  refuseTwice(
    "scenario",
    scenarios.map(({ name }) => name),
  );
  const plan: MatrixPlan = stored ?? {
    schema: "harness.plan/1",
    kind: "matrix",
    seed: values.seed ?? randomInt(2 ** 32),
    repeat: values.repeat,
    shard: values.shard,
    locks: locks.map(({ text }) => text),
    scenarios: scenarios.map(({ name }) => name),
    selfTest: expectations ? true : undefined,
    virtual: values.virtual || undefined,
  };
  const request = await resolveCommandOptions("matrix", matrixOptionTable, options, context, { seed: plan.seed });
  const before = resumed === undefined ? undefined : readResult(resumed).config;
  const failOn = before && !isSetByUser(origins.failOn) ? readFailOnOption(before) : values.failOn;
  return {
    ...request,
    config: before ? { ...(before as ResolvedCommandOptions["config"]), failOn } : request.config,
    plan,
    locks,
    scenarios,
    expectations,
    resumed,
    cells: listPlannedMatrixCells(plan, { locks, scenarios }),
    workloads: await matrixWorkloads(),
    sideBySide: values.sideBySide ?? 4 * availableParallelism(),
    failOn,
    replay: resumed === undefined ? request.replay : replayOfPlan(plan),
    replayOf: makeMatrixRerunFormatter(plan),
    redisBin: resolveOptionPath(values.redisBin, origins.redisBin, context),
  };
}

export function readFailOnOption({ failOn }: MatrixResult["config"]): MatrixRequest["failOn"] {
  return matrixOptions.failOn.read(Array.isArray(failOn) && failOn.length > 0 ? failOn : undefined);
}

/** The command that runs a whole stored plan again. */
function replayOfPlan({ selfTest, locks, scenarios, repeat, seed, virtual }: MatrixPlan): string {
  const tested = selfTest ? { selfTest } : { lock: locks, scenario: scenarios };
  return formatRerunCommand("matrix", { ...tested, repeat, seed, virtual });
}

function refuseBesideResume({ origins }: MatrixFlags): void {
  const beside = (
    ["lock", "call", "renews", "scenario", "repeat", "seed", "shard", "selfTest", "virtual"] as const
  ).find((key) => isSetByUser(origins[key]));
  if (beside === undefined) return;
  throw invalidOptionsError(`--resume uses the plan of the earlier run. Remove --${flagName(beside)}.`);
}

function refuseBesideSelfTest({ origins }: MatrixFlags): void {
  const beside = (["lock", "call", "renews", "scenario"] as const).find((key) => isSetByUser(origins[key]));
  if (beside === undefined) return;
  throw invalidOptionsError(`--self-test has its own locks and cases: remove --${beside}.`);
}

/** The verdict that `--self-test` expects for each built-in lock and scenario. Undefined without that flag. */
export function listSelfTestExpectations({
  selfTest = false,
}: Pick<MatrixPlan, "selfTest">): SelfTestExpectation[] | undefined {
  return selfTest ? expectationsOf(lockRegistry, scenarioRegistry) : undefined;
}

/**
 * Lists the lock/scenario pairs (matrix cells) to run: all applicable ones or, with `--self-test`, those with an
 * expected verdict.
 */
export function listPlannedMatrixCells(
  plan: MatrixPlan,
  { locks, scenarios }: { locks: readonly MatrixLock[]; scenarios: readonly Scenario[] },
): LockScenarioCell[] {
  const expectations = listSelfTestExpectations(plan);
  if (!expectations) return listMatrixCells({ ...plan, locks, scenarios });
  const { repeat } = plan;
  return listMatrixCells({ ...plan, repeat: Math.max(repeat, BROKEN_REPEATS), locks, scenarios }).filter(
    (cell) => isExpected(expectations, cell) && (cell.repeat <= repeat || cell.lock.family === "broken"),
  );
}

/**
 * The minimum number of times that `--self-test` runs a deliberately broken lock in a scenario. At least one run must
 * expose the defect.
 */
const BROKEN_REPEATS = 2;

function isExpected(expectations: readonly SelfTestExpectation[], { lock, scenario }: LockScenarioCell): boolean {
  return expectations.some((expected) => expected.lock === lock.name && expected.scenario === scenario.name);
}

export function readMatrixPlan(folder: string): MatrixPlan {
  return readStoredPlan(join(folder, PLAN_FILE), "matrix", (value) =>
    planSchema.parse(expandSecretPlaceholders(value)),
  );
}

/** Returns a function that formats the command for rerunning one lock in one matrix scenario. */
export function makeMatrixRerunFormatter({ repeat, seed, virtual }: MatrixPlan): MatrixRequest["replayOf"] {
  const shared = { repeat: repeat > 1 ? repeat : undefined, seed, virtual };
  return (lock, { name }) => formatRerunCommand("matrix", { lock: lock.text, scenario: name, ...shared });
}

export function findMatrixScenarios(names: readonly string[]): readonly Scenario[] {
  if (names.length === 0) return scenarioRegistry;
  return names.map((name) => {
    const found = scenarioRegistry.find((scenario) => scenario.name === name);
    if (found) return found;
    const hint = didYouMean(
      name,
      scenarioRegistry.map((scenario) => scenario.name),
    );
    throw new UsageError(`--scenario ${name}: there is no such matrix case.${hint}`, { code: "UNKNOWN_NAME" });
  });
}

function refuseTwice(kind: string, names: readonly string[]): void {
  const twice = names.find((name, index) => names.indexOf(name) !== index);
  if (twice !== undefined) {
    throw invalidOptionsError(`--${kind} ${twice} is given twice. Remove one of them.`);
  }
}

/** Formats the output of `harness matrix --dry-run`. */
export function describeMatrix(
  { plan, locks, scenarios, cells, sideBySide, workloads }: MatrixRequest,
  width: number,
): string {
  const lines = [
    ...wrapAtSpaces(
      `${cells.length} cells: ${locks.length} locks x ${scenarios.length} cases, where applicable; runs per cell: ${plan.repeat}, ${sideBySide} in parallel; seed ${plan.seed}.`,
      width,
    ),
    "",
    ...scenarios.flatMap((scenario) => {
      const own = cells.filter((cell) => cell.scenario === scenario);
      const [first] = own;
      const faults = first ? formatFaults(planMatrixCell(first, workloads).rounds[0]!.faults, faultRegistry) : "";
      const names = [...new Set(own.map(({ lock }) => lock.name))];
      return [
        scenario.name,
        ...formatHelpTable(
          [
            ["  what", scenario.summary],
            ["  correct", scenario.correctLock],
            ["  faults", faults || "none"],
            ["  reached if", scenario.reach.map(({ name }) => name).join("; ") || "always"],
            ["  locks", names.length === locks.length ? "all" : names.join(", ") || "none"],
          ],
          width,
        ),
        "",
      ];
    }),
  ];
  return `${lines.join("\n").trimEnd()}\n`;
}

/** Runs each lock in each scenario (`harness matrix`), and stores the results. The caller generates the reports. */
export async function recordMatrixRun(request: MatrixRequest, io: CommandIo): Promise<RecordedRun<MatrixResult>> {
  const { plan, resumed } = request;
  const opened = resumed === undefined ? undefined : openRunFolder(resumed, basename(resumed));
  return await recordRun({ kind: "matrix", request, io, folder: opened }, async (run) => {
    const redis = request.plan.virtual ? undefined : await run.findRedis(request);
    const { folder } = run;
    const ranBeforeMs = resumed === undefined ? 0 : readResult(folder.path).durationMs;
    if (resumed === undefined) folder.writePlan(plan);
    const outcomes = new Map<string, MatrixCellOutcome>();
    const resultNow = (interrupted: string | undefined) => {
      const envelope = run.envelope();
      return assembleMatrixResult({
        ...request,
        outcomes,
        meta: {
          ...envelope,
          ...metaOf(request),
          durationMs: ranBeforeMs + envelope.durationMs,
          interrupted,
        },
      });
    };
    run.begin(resultNow);
    try {
      const { cells, workloads } = request;
      const supervisor = await run.supervisor();
      const options = { cells, workloads, outcomes, supervisor, folder: folder.path, signal: io.signal };
      const onCell = showProgress(io.progress);
      if (redis === undefined) {
        const { simulateMatrix } = await import("../../lock/virtual/simulate-matrix.ts");
        await simulateMatrix({ ...options, onCell });
      } else {
        await runMatrixCells({
          ...options,
          redis,
          onCell,
          temporaryFolder: await run.temporaryFolder(),
          capacity: request.sideBySide,
          startsAtOnce: availableParallelism(),
        });
      }
    } catch (error) {
      run.breakOff(error);
    }
    return resultNow(run.interruption());
  });
}

function metaOf({ plan, config, replay, replayOf, failOn, locks }: MatrixRequest) {
  const missing = locks.filter((lock) => lock.missing !== undefined);
  return {
    seed: plan.seed,
    config: { ...config },
    replay,
    replayOf,
    failOn,
    warnings: [
      ...(plan.virtual ? [SIMULATED] : []),
      ...missing.map(({ name, missing: why }) => warning("matrix: lock not installed", `${name} did not run: ${why}.`)),
      ...(plan.shard
        ? [warning("matrix: one shard", `This is part ${plan.shard.index + 1} of ${plan.shard.count} of the matrix.`)]
        : []),
    ],
  };
}

/** Returns a progress callback that shows the numbers of finished and failed matrix cells, and the running cell. */
function showProgress(progress: ProgressDisplay): (at: MatrixProgress) => void {
  const startedMs = performance.now();
  let broke = 0;
  let begunWith: number | undefined;
  return ({ done, of, running, ended }) => {
    begunWith ??= done;
    if (ended && (ended.outcome.verdict === "broke" || ended.outcome.verdict === "hung")) broke += 1;
    const elapsedMs = performance.now() - startedMs;
    const perCellMs = done > begunWith ? elapsedMs / (done - begunWith) : undefined;
    progress.update({
      phase: `cell ${done} of ${of}${running[0] === undefined ? "" : `, ${running.at(-1)?.replaceAll("~", " ")}`}`,
      elapsedMs,
      totalMs: perCellMs === undefined ? undefined : elapsedMs + perCellMs * (of - done),
      violations: broke,
    });
  };
}
