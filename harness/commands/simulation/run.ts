import { rmSync } from "node:fs";
import { join, relative } from "node:path";
import { timelineText } from "../../../reports/documents/simulation.ts";
import { plural } from "../../../reports/format.ts";
import { formatReplayCommand } from "../../core/config/rerun-command.ts";
import { redactSecretsIn } from "../../core/secrets.ts";
import { explainAllViolationsKnown, selectAcceptedFindings } from "../../results/known.ts";
import type { Shard } from "../../results/shards.ts";
import type { SimulationCounterexample, SimulationResult } from "../../results/simulation-schema.ts";
import { makeRunSubfolder, type RunFolder } from "../../results/store.ts";
import type { ConfirmedViolation, FaultSearchResult } from "../../search/explored.ts";
import type { RecordedTimeline } from "../../search/observed.ts";
import type { SearchProgress } from "../../search/pool.ts";
import { isBuiltInProperty, SearchResultAggregator } from "../../search/tally.ts";
import { confirmStartupFailure } from "../../simulation/explore/confirm-startup-failure.ts";
import { explainViolation, listEntries } from "../../simulation/explore/explain.ts";
import { judgeReplay } from "../../simulation/explore/replay.ts";
import type { SimulationSearchOptions } from "../../simulation/explore/search.ts";
import type { ProcessOwner } from "../../simulation/process/simulation-process.ts";
import { pickFindingKey } from "../../verdict/finding-key.ts";
import type { Limit } from "../../verdict/property.ts";
import { isKnownViolation, isNewViolation, verdictOf } from "../../verdict/verdict.ts";
import { warning } from "../../verdict/warnings.ts";
import type { CommandIo } from "../io.ts";
import { findTestRunner, formatTestFile, nameTestFile } from "../regression-test.ts";
import type { ResolvedCommandOptions } from "../request.ts";
import { type RecordedRun, type Run, recordRun } from "../run.ts";
import { toSearchProgressState } from "../search-progress.ts";
import {
  COUNTEREXAMPLE_FILE,
  counterexampleText,
  makeSimulationRegressionTest,
  TIMELINE_FILE,
} from "./counterexample.ts";
import type { NamedSimulation } from "./find.ts";
import { LiveFindings } from "./live-findings.ts";
import type { SimulationRequest } from "./request.ts";
import { replayVirtually, searchVirtually } from "./search.ts";

/** Once a schedule has run for this long, the progress line shows its current activity. */
const LONG_SCHEDULE_MS = 5_000;

/**
 * Searches a simulation for violations (`harness explore FILE`) and stores the result, without generating reports.
 * @param folder the run folder. Default: a new one
 */
export function recordSimulationRun(
  request: SimulationRequest,
  io: CommandIo,
  folder?: RunFolder,
): Promise<RecordedRun<SimulationResult>> {
  const { simulation, search, known } = request;
  const { seed, shard } = search;
  return recordSearchOrReplay({ ...request, seed, shard, mode: "search", folder }, io, async (owner, run, soFar) => {
    if (request.plan) run.folder.writePlan(request.plan);
    const warm = simulation.app?.warm ? await import("../app/warm.ts") : undefined;
    const context = { ...request.warm, simulation, run, io };
    if (known) {
      const { property, ...schedule } = known;
      const observed = await (warm?.replayOnReusedProcesses(context, schedule) ??
        replayVirtually(simulation, schedule, owner, async (replay) => replay.run));
      if (observed.violation) return judgeReplay(schedule, observed, property);
    }
    const startedMs = performance.now();
    const advice =
      request.warmCommand &&
      `Try it without --virtual. Real processes can run any code, and are not reloaded for each schedule: ${request.warmCommand}`;
    let [violations, hasAdvised] = [0, false];
    let shownMs = startedMs;
    const live = new LiveFindings(io);
    const options: SimulationSearchOptions = {
      ...search,
      ...owner,
      cwd: io.cwd,
      known: selectAcceptedFindings(
        request.accepted ?? [],
        warm ? "app" : simulation.app ? "app --virtual" : "explore",
        [simulation.name],
      ).map(pickFindingKey),
      onFound({ property }) {
        soFar.found = property;
        violations += 1;
        io.progress.announce(`Found: "${property}" is violated. Shrinking the schedule.`);
      },
      onPulse(text) {
        const nowMs = performance.now();
        if (nowMs - shownMs > LONG_SCHEDULE_MS)
          io.progress.update({ phase: "simulating", done: text, elapsedMs: nowMs - startedMs });
      },
      onConfirmed(findings) {
        violations = findings.length;
        delete soFar.found;
        soFar.save(findings);
        live.printNew(findings);
      },
      onProgress(progress) {
        shownMs = performance.now();
        soFar.schedules = progress.schedules;
        if (advice && !hasAdvised && takesMinutes(progress)) {
          hasAdvised = true;
          io.progress.note(`This search may take minutes. ${advice}`);
        }
        const { remainingMs, cpuMs } = progress;
        if (warm && remainingMs && !search.isTimeGiven) live.suggestTimeLimit(remainingMs);
        const budgetLeftMs = search.isTimeGiven ? search.timeMs - cpuMs : Number.POSITIVE_INFINITY;
        run.showAndSave({
          totalMs: remainingMs && shownMs - startedMs + Math.min(remainingMs, budgetLeftMs),
          ...toSearchProgressState(progress, performance.now() - startedMs),
          schedules: progress.schedules,
          violations,
        });
      },
    };
    if (warm) return await warm.searchOnReusedProcesses(context, options, soFar);
    const searched = searchVirtually(simulation, options);
    const tell = (text: string) => io.progress.note(text);
    const explored = await confirmStartupFailure(searched, { simulation, seed, cwd: io.cwd, tell, ...owner });
    if (advice && explored.properties.some(({ name, state }) => isBuiltInProperty(name) && state === "not tested"))
      explored.warnings.push(warning("simulation: advice", advice));
    explored.properties.push(...(request.untested ?? []));
    const isCutShort = explored.confirmed && !search.goesOn;
    return isCutShort ? explored : { ...explored, leftOut: [...explored.leftOut, ...(request.leftOut ?? [])] };
  });
}

/**
 * Whether the search needs over two more minutes. Setup runs inflate early estimates, so this waits for 15 s of CPU
 * time.
 */
const takesMinutes = ({ cpuMs, schedules, left = 0 }: SearchProgress): boolean =>
  cpuMs > 15_000 && (cpuMs * left) / (schedules + 1) > 120_000;

interface Recording extends ResolvedCommandOptions {
  simulation: NamedSimulation;
  seed: number;
  mode: SimulationResult["mode"];
  shard?: Shard | undefined;
  search?: SimulationResult["search"];
  folder?: RunFolder | undefined;
}

/** The partial results to report if the search is interrupted. */
interface PartialSearchResult {
  schedules: number;
  found?: string;
  listRoutes?(): FaultSearchResult["routes"];
  /** Stores the findings immediately, so that they survive an interruption. */
  save(findings: readonly ConfirmedViolation[]): void;
}

/** Builds the placeholder result that is stored while a simulation search is still running. */
export function makeUnfinishedSimulationResult(
  { simulation, seed, mode, shard, config, replay, search }: Recording,
  run: Run<"simulation">,
  statusReason: string,
): SimulationResult {
  return {
    schema: "harness.result/1",
    kind: "simulation",
    ...run.envelope(),
    status: "interrupted",
    statusReason,
    seed,
    config,
    replay,
    findings: [],
    simulation: simulation.name,
    isApp: simulation.app && true,
    isWarm: simulation.app?.warm ? true : undefined,
    mode,
    shard,
    search: search && {
      timeMs: search.timeMs,
      schedules: search.schedules,
      faults: search.faults,
      defaultFaults: search.defaultFaults,
    },
    schedules: 0,
    warnings: [],
  };
}

/** Makes the result of a search or a replay, and stores the files of its counterexample. */
export function recordSearchOrReplay(
  request: Recording,
  io: CommandIo,
  work: (owner: ProcessOwner, run: Run<"simulation">, soFar: PartialSearchResult) => Promise<FaultSearchResult>,
): Promise<RecordedRun<SimulationResult>> {
  const { mode, replay } = request;
  return recordRun({ kind: "simulation", request, io, folder: request.folder }, async (run) => {
    let stored: StoredFindings = {};
    let violated: Pick<SimulationResult, "properties"> = {};
    const soFar: PartialSearchResult = {
      schedules: 0,
      save(findings) {
        stored = storeFindings(findings, stored, request, run, io.cwd);
        const [first, ...others] = findings.map(({ violation }) => violation);
        violated = { properties: new SearchResultAggregator().properties(first, others) };
        run.save();
      },
    };
    const unfinished = (statusReason: string): SimulationResult => ({
      ...makeUnfinishedSimulationResult(request, run, statusReason),
      ...stored,
      ...violated,
      schedules: soFar.schedules,
      warnings: soFar.found
        ? [
            warning(
              "simulation: unfinished",
              `The search found a violation of "${soFar.found}", but ended before it could reproduce it.`,
            ),
          ]
        : [],
    });
    const cutShort = (reason: string): SimulationResult => {
      const routes = soFar.listRoutes?.();
      const result = { ...unfinished(reason), ...(routes?.length && { routes }) };
      if (!result.isWarm || !stored.counterexample) return result;
      const text = `The search is incomplete, and its findings have not yet been reproduced on fresh processes. ${reason}`;
      return {
        ...result,
        status: "failed",
        warnings: [warning("simulation: unfinished", text)],
        replay: stored.counterexample.replay,
      };
    };
    run.begin(cutShort, { updatesPage: Boolean(request.simulation.app?.warm) });
    const owner = { supervisor: await run.supervisor(), signal: io.signal };
    const { confirmed, further = [], timeline, ...explored } = await work(owner, run, soFar);
    stored = storeFindings(confirmed ? [confirmed, ...further] : [], stored, request, run, io.cwd);
    if (timeline) storeTimeline(timeline, run, run.folder, io.cwd);
    return {
      ...unfinished(explainSimulationStatus(explored, mode)),
      ...explored,
      status: verdictOf(explored.properties),
      replay: mode === "search" && stored.counterexample ? stored.counterexample.replay : replay,
    };
  });
}

type StoredFindings = Pick<SimulationResult, "counterexample" | "further">;

/**
 * Writes each finding's files.
 * @param earlier the previously stored findings, whose files are deleted because findings may be renumbered or
 * withdrawn
 */
function storeFindings(
  [first, ...others]: readonly ConfirmedViolation[],
  earlier: StoredFindings,
  request: Recording,
  run: Run<"simulation">,
  cwd: string,
): StoredFindings {
  const files = earlier.counterexample ? [COUNTEREXAMPLE_FILE, TIMELINE_FILE, earlier.counterexample.test ?? []] : [];
  for (const name of [...files.flat(), ...(earlier.further ?? []).map(({ folder }) => folder)])
    rmSync(join(run.folder.path, name), { recursive: true, force: true });
  const further = others.map((other, index) => {
    const folder = `finding-${index + 2}`;
    return { ...store(other, request, run, makeRunSubfolder(run.folder, folder), cwd), folder };
  });
  return {
    counterexample: first && store(first, request, run, run.folder, cwd),
    ...(further.length > 0 && { further }),
  };
}

function storeTimeline(timeline: RecordedTimeline, run: Run<"simulation">, folder: RunFolder, cwd: string): void {
  run.storing(() => folder.writeFile(TIMELINE_FILE, timelineText(redactSecretsIn(listEntries(timeline, cwd)))));
}

export function explainSimulationStatus(
  {
    properties,
    schedules,
    limits = [],
  }: Pick<FaultSearchResult, "properties" | "schedules"> & { limits?: readonly Limit[] | undefined },
  mode: SimulationResult["mode"],
): string {
  const violated = properties.find(isNewViolation);
  const open = properties.find(({ state }) => state === "not tested");
  if (violated) {
    const where = { search: "", replay: " in this replay", real: " on real processes and a real Redis, too" }[mode];
    return `"${violated.name}" is violated${where}.`;
  }
  if (open)
    return mode === "real"
      ? "The violation did not happen on real processes and a real Redis."
      : `"${open.name}" was not tested.`;
  if (properties.some(isKnownViolation)) return explainAllViolationsKnown({ properties });
  return mode === "search"
    ? `All checks passed in ${plural(schedules, "schedule")}${limits.length > 0 ? ", apart from the failures listed as not guaranteed" : ""}.`
    : "This schedule no longer violates a property.";
}

/** The command that runs the counterexample in this folder again. */
export const formatCounterexampleCommand = (folder: string, cwd: string): string =>
  formatReplayCommand(relative(cwd, join(folder, COUNTEREXAMPLE_FILE)));

function store(
  confirmed: ConfirmedViolation,
  { simulation, mode }: Recording,
  run: Run<"simulation">,
  folder: RunFolder,
  cwd: string,
): SimulationCounterexample {
  const { schedule, violation, timeline, foundAfter, needsExactTiming } = confirmed;
  const { property, kind, message, fix, place } = violation;
  const known = { property, ...schedule };
  const test = mode === "real" ? undefined : nameTestFile("counterexample", findTestRunner(cwd));
  storeTimeline(timeline, run, folder, cwd);
  run.storing(() => {
    folder.writeFile(COUNTEREXAMPLE_FILE, counterexampleText(simulation, known));
    if (test) folder.writeFile(test.name, formatTestFile(test, [makeSimulationRegressionTest(simulation, known)]));
  });
  return {
    property,
    kind,
    alike: confirmed.alike,
    message,
    fix,
    place: place && relative(cwd, place),
    schedule,
    ...explainViolation(violation, timeline, cwd),
    foundAfter,
    needsExactTiming,
    replay: formatCounterexampleCommand(folder.path, cwd),
    test: test?.name,
  };
}
