import { dirname, join, relative } from "node:path";
import { type AnsweredShard, describeAnswered } from "../../agents/campaign.ts";
import { type ShardAnswer, type ShardOrder, shardAnswerSchema } from "../../converge/agent-shards.ts";
import { judgeAssertions } from "../../converge/assertions.ts";
import { compareWithBaseline } from "../../converge/baseline.ts";
import type { ConvergeProgress, ConvergeRun, CrdtRun } from "../../converge/crdt-run.ts";
import { GENERATOR, warnOfOtherGenerator } from "../../converge/generator.ts";
import { mergeRuns } from "../../converge/merge-shards.ts";
import { NOT_REPEATABLE } from "../../converge/oracles/registry.ts";
import { applyPlanDefaults, type ConvergePlan, type CrdtRef } from "../../converge/plan.ts";
import { listApplicableOracles } from "../../converge/properties.ts";
import { contentOf, counterexampleText, placeReplayFile } from "../../converge/replay-file.ts";
import { runConverge } from "../../converge/run-converge.ts";
import { findingsOf } from "../../converge/verdict.ts";
import { formatReplayCommand } from "../../core/config/rerun-command.ts";
import { makeFolders, withStorageErrors } from "../../core/storage-error.ts";
import { startTaggingChildProcesses } from "../../core/supervisor/process-identity.ts";
import type { ConvergeCrdt, ConvergeResult } from "../../results/converge-schema.ts";
import { withAssertionResults } from "../../results/figures/judged-assertion.ts";
import type { RunFolder } from "../../results/store.ts";
import { sum } from "../../statistics/sums.ts";
import { distributeShardsToRemoteAgents, type RemoteAgentOptions } from "../ask-agents.ts";
import type { CommandIo } from "../io.ts";
import { moduleHashes, openRemoteAgentQueue } from "../other-machines.ts";
import type { ResolvedCommandOptions } from "../request.ts";
import { type RecordedRun, type Run, recordRun } from "../run.ts";
import type { ProgressState } from "../terminal.ts";
import { makeDefectAnnouncer, withSourceExcerpts } from "./defects.ts";
import { userModulePath, writeRegressionTests } from "./emit-test.ts";
import { requireLoadableCrdt } from "./require-loadable.ts";

/** The checked options of `harness converge`. */
export interface ConvergeRequest extends ResolvedCommandOptions {
  plan: ConvergePlan;
  /** The command that repeats one schedule of a data type, or all of them. Absent in the run of a stored plan. */
  rerunOf?(ref: CrdtRef, index: number | undefined): string;
  /** The queue that distributes shards to remote agents. Undefined for a local run. */
  agents?: RemoteAgentOptions | undefined;
  /** The path from `--emit-test`, to which regression tests for the counterexamples are written. */
  emitTest?: string | undefined;
  /** The last-writer-wins data type that the default run's report uses as a baseline. */
  baseline?: CrdtRef | undefined;
}

/**
 * Runs `harness converge` and stores the result, without generating reports.
 * @param ownsProcess false: the run is embedded in a user's program, whose other child processes must not be killed
 */
export async function recordConvergeRun(
  request: ConvergeRequest,
  io: CommandIo,
  { ownsProcess = false } = {},
): Promise<RecordedRun<ConvergeResult>> {
  if (request.agents) return await recordOnAgents(request, request.agents, io);
  return await recordRun({ kind: "converge", request, io }, async (run) => {
    const crdts = await Promise.all(request.plan.crdts.map(requireLoadableCrdt));
    const stopMarking = ownsProcess ? await superviseAdapterProcesses(run, request.plan.crdts) : undefined;
    const startedMs = performance.now();
    const { plan } = request;
    const done: CrdtRun[] = [];
    // Create the run folder lazily, so that a data type rejected before its first schedule leaves no folder behind.
    const begin = () => {
      if (!run.hasBegun) beginConvergeRun(request, run, io, done);
    };
    const announce = makeDefectAnnouncer(io, request.accepted);
    const found = await runConverge({
      ...plan,
      crdts,
      unguarded: ownsProcess ? "worker" : "caller",
      signal: io.signal,
      hasKnownFindings: (crdt) => run.hasKnownFindings(crdt),
      onProgress(progress) {
        begin();
        if (progress.found && !plan.zoo) announce(progress.crdt, progress.found);
        run.showAndSave(progressOf(progress, performance.now() - startedMs));
      },
      onDone(one) {
        begin();
        // Skip the intermediate save after the last data type, because the final result is stored next.
        if (done.push(one) === plan.crdts.length) return;
        run.storing(() => writeCounterexamples(run.folder, { files: one.files, crdts: [one.crdt] }, plan.crdts));
        run.save();
      },
    }).finally(stopMarking);
    begin();
    if (request.baseline && !io.signal.aborted) found.baseline = await compareWithBaseline(request.baseline, plan);
    return buildConvergeResult(request, found, run, io);
  });
}

/**
 * Tags the processes that a user's adapter starts, until the returned function is called, so that the supervisor kills
 * them when the run ends. Built-in adapters start no processes.
 */
export async function superviseAdapterProcesses(run: Run<"converge">, refs: readonly CrdtRef[]): Promise<() => void> {
  if (refs.every((ref) => userModulePath(ref) === undefined)) return () => {};
  return startTaggingChildProcesses((await run.supervisor()).runId);
}

/**
 * Stores the plan and an initial result.
 * @param done the finished data types. The caller appends to this array, and each later save reads it
 */
export function beginConvergeRun(
  request: ConvergeRequest,
  run: Run<"converge">,
  io: CommandIo,
  done: readonly CrdtRun[] = [],
): void {
  run.folder.writePlan(request.plan);
  run.begin((reason) => resultOf(request, unfinishedRun(request.plan, done, reason), run, io));
}

function unfinishedRun(plan: ConvergePlan, done: readonly CrdtRun[], statusReason: string): ConvergeRun {
  const { mode, seed, threads } = applyPlanDefaults(plan);
  const crdts = done.map(({ crdt }) => crdt);
  const warnings = done.flatMap((one) => one.warnings);
  return { mode, seed, threads, crdts, warnings, durationMs: 0, files: {}, status: "interrupted", statusReason };
}

/** Builds the result of `harness converge`, and writes the counterexample files and any `--emit-test` file. */
export function buildConvergeResult(
  request: ConvergeRequest,
  found: ConvergeRun,
  run: Run<"converge">,
  io: CommandIo,
): ConvergeResult {
  const { plan, emitTest } = request;
  run.storing(() => {
    writeCounterexamples(run.folder, found, plan.crdts);
    if (emitTest !== undefined) io.stderr(writeRegressionTests(emitTest, found, plan.crdts, io.cwd));
  });
  const result = resultOf(request, found, run, io);
  // Only the first shard has the long run.
  if (!plan.assertions || !result.properties || (plan.shard?.index ?? 0) > 0) return result;
  return withAssertionResults(
    { ...result, properties: result.properties },
    judgeAssertions(plan.assertions, found.crdts),
  );
}

function resultOf(request: ConvergeRequest, found: ConvergeRun, run: Run<"converge">, io: CommandIo): ConvergeResult {
  const { plan, config, replay } = request;
  const { status, statusReason, mode, threads, warnings, properties, leftOut, limits, baseline } = found;
  return {
    schema: "harness.result/1",
    kind: "converge",
    ...run.envelope(),
    status,
    statusReason,
    seed: plan.seed,
    generator: GENERATOR,
    config,
    replay,
    properties,
    leftOut,
    limits,
    baseline,
    findings: findingsOf(found),
    mode,
    threads,
    oracles: listApplicableOracles(found.crdts),
    crdts: found.crdts.map((crdt) => withRerunCommands(withSourceExcerpts(crdt, io.cwd), request, run.folder, io)),
    warnings: [...warnOfOtherGenerator(plan.generator), ...warnings],
  };
}

/** Adds the run's options or folder path to each failure's rerun command. */
function withRerunCommands(
  crdt: ConvergeCrdt,
  { plan, rerunOf }: ConvergeRequest,
  folder: RunFolder,
  { cwd }: CommandIo,
): ConvergeCrdt {
  const ref = plan.crdts.find(({ name }) => name === crdt.name);
  // A failure that depends on earlier schedules can be reproduced only by rerunning the whole search.
  const needsWholeSearch = applyPlanDefaults(plan).mode !== "fuzz" || NOT_REPEATABLE in crdt.failed;
  const failures = crdt.failures.map((failure) => {
    const { file, index, replay } = failure;
    if (file !== undefined && replay === formatReplayCommand(file))
      return { ...failure, replay: formatReplayCommand(relative(cwd, join(folder.path, file))) };
    return ref && rerunOf ? { ...failure, replay: rerunOf(ref, needsWholeSearch ? undefined : index) } : failure;
  });
  return { ...crdt, failures };
}

function writeCounterexamples(
  folder: RunFolder,
  { files, crdts }: Pick<ConvergeRun, "files" | "crdts">,
  refs: readonly CrdtRef[],
): void {
  for (const [name, counterexample] of Object.entries(files)) {
    const path = join(folder.path, name);
    withStorageErrors(name, () => makeFolders(dirname(path)));
    const crdt = crdts.find(({ failures }) => failures.some(({ file }) => file === name));
    const module = userModulePath(refs.find((ref) => ref.name === crdt?.name));
    folder.writeFile(
      name,
      module === undefined
        ? counterexampleText(counterexample)
        : placeReplayFile(contentOf(counterexample, path), path, module),
    );
  }
}

function progressOf(progress: ConvergeProgress, elapsedMs: number): ProgressState {
  const { phase, crdt, number, of, timeMs, schedules, schedulesInAll, schedulesPerSecond, failed } = progress;
  const place = of > 1 ? `${number + 1} of ${of}, ` : "";
  return {
    phase: `${place}${crdt}${phase === "fuzz" ? "" : `: ${phase}`}`,
    done:
      phase === "exhaustive" && schedulesInAll !== undefined
        ? formatExhaustiveProgress(schedules, schedulesInAll)
        : undefined,
    elapsedMs,
    totalMs: timeMs === undefined || phase === "zoo" ? undefined : timeMs * of,
    rate: { perSecond: schedulesPerSecond, unit: "schedules" },
    // `--zoo` tests deliberately broken CRDTs, so its failures are not shown as violations.
    violations: phase === "zoo" ? undefined : failed,
  };
}

/** The progress of an exhaustive search: `12% of about 1,234,000 schedules`. */
function formatExhaustiveProgress(schedules: number, about: number): string {
  const percent = about > 0 ? Math.floor((schedules / about) * 100) : 0;
  const count = about < 1e9 ? Number(about.toPrecision(2)).toLocaleString("en") : about.toExponential(0);
  return `${Math.min(99, percent)}% of about ${count} schedules`;
}

/** Distributes the schedules to agents on other machines, and merges their results into one. */
async function recordOnAgents(
  request: ConvergeRequest,
  agents: RemoteAgentOptions,
  io: CommandIo,
): Promise<RecordedRun<ConvergeResult>> {
  const queue = await openRemoteAgentQueue(agents.address);
  const modules = moduleHashes(request.plan.crdts);
  const { threads: _, ...campaign } = request.plan;
  const { schedules } = campaign;
  return await recordRun({ kind: "converge", request, io }, async (run) => {
    beginConvergeRun(request, run, io);
    const plan = { ...campaign, crdts: campaign.crdts.map((crdt) => ({ ...crdt, options: { ...crdt.options } })) };
    const answered = await distributeShardsToRemoteAgents(run, io, {
      ...queue,
      queue: agents.queue,
      shards: Math.min(agents.shards, schedules ?? agents.shards),
      makeOrder: (shard): ShardOrder => ({
        schema: "harness.shard/1",
        campaign: run.folder.id,
        plan: { ...plan, shard },
        modules,
      }),
      answerSchema: shardAnswerSchema,
      count: ({ run: { crdts } }) => ({
        schedules: sum(crdts, (crdt) => crdt.schedules),
        failed: sum(crdts, ({ failed }) => sum(Object.values(failed), (count) => count)),
      }),
    });
    const names = campaign.crdts.map(({ name }) => name);
    // The cast is safe: the parsed answer differs from `ConvergeRun` only in how optional fields are declared.
    const parts = answered.map(({ shard, answer }) => ({ shard, run: answer.run as ConvergeRun }));
    const found =
      answered.length === 0
        ? unfinishedRun(
            { ...campaign, threads: 0 },
            [],
            "The run was interrupted before any agent had returned a result.",
          )
        : { ...mergeRuns(parts, { names, schedules, missing: io.signal.aborted }), threads: threadsOf(answered) };
    const shards = answered.map((one) => describeAnswered(one, one.answer.run.durationMs));
    return { ...buildConvergeResult(request, found, run, io), shards };
  });
}

/** The total number of threads on the remote agents that returned a result. */
function threadsOf(answered: readonly AnsweredShard<ShardAnswer>[]): number {
  const byAgent = new Map(answered.map(({ answer }) => [answer.agent.name, answer.run.threads]));
  return [...byAgent.values()].reduce((sum, threads) => sum + threads, 0);
}
