import { existsSync, readdirSync } from "node:fs";
import { join, relative, resolve } from "node:path";
import { isDeepStrictEqual } from "node:util";
import { type CommandFault, NO_BUSY_LOOP } from "../../contracts/command-fault.ts";
import { SEARCH_FAULTS } from "../../contracts/search-faults.ts";
import { formatReplayCommand } from "../../core/config/rerun-command.ts";
import { invalidOptionsError } from "../../core/errors.ts";
import type { FindRedisOptions } from "../../redis/find.ts";
import { runOnRealStage } from "../../simulation/explore/real-process.ts";
import { type Debugging, judgeReplay, runDebugged } from "../../simulation/explore/replay.ts";
import type { CommandIo } from "../io.ts";
import type { PreparedRun, RunRequest } from "../run.ts";
import { findRunFolder, isJsonFilePath, resolveStablePath } from "../stored-run.ts";
import {
  COUNTEREXAMPLE_FILE,
  counterexampleText,
  isSimulationCounterexample,
  readCounterexample,
} from "./counterexample.ts";
import { recordSearchOrReplay } from "./run.ts";
import { replayVirtually } from "./search.ts";
import { SIMULATION_SUITE_FOLDER } from "./suite.ts";

/** Resolves a file or run folder to a simulation's counterexample file. Undefined if it is not one. */
export function counterexamplePath(named: string | undefined, cwd: string): string | undefined {
  const path =
    named !== undefined && (isJsonFilePath(named) || isSimulationCounterexample(resolve(cwd, named)))
      ? resolve(cwd, resolveStablePath(named, cwd))
      : findInRun(findRunFolder(named, { cwd }), cwd);
  return existsSync(path) && isSimulationCounterexample(path) ? path : undefined;
}

/**
 * Finds the counterexample file in a run folder.
 * @throws UsageError if the run covered several simulations, and found no counterexample or more than one
 */
function findInRun(folder: string, cwd: string): string {
  const suite = join(folder, SIMULATION_SUITE_FOLDER);
  if (!existsSync(suite)) return join(folder, COUNTEREXAMPLE_FILE);
  const paths = readdirSync(suite)
    .map((name) => join(suite, name, COUNTEREXAMPLE_FILE))
    .filter((path) => existsSync(path));
  if (paths.length === 1) return paths[0]!;
  const commands = paths.map((path) => `\n  ${formatReplayCommand(relative(cwd, path))}`);
  throw invalidOptionsError(
    paths.length === 0
      ? `No simulation in the run ${folder} has a counterexample. Search again with harness explore.`
      : `${paths.length} simulations in this run have a counterexample. Choose one to replay:${commands.join("")}`,
  );
}

export interface ReplayRequest extends RunRequest {
  path: string;
  /** The Redis options for `--real`. Undefined: replay in virtual time. */
  real: Pick<FindRedisOptions, "redisBin" | "runtime"> | undefined;
  /** The `--network` value. Default: the same as in the stored run. */
  network?: string | undefined;
  /** The debugger settings for `--inspect` or `--break`. */
  debugging?: Omit<Debugging, "tell"> | undefined;
}

/** Reads the counterexample of a simulation for `harness replay`. Starts nothing. */
export function prepareSimulationReplay(
  { path, real, network, debugging, ...output }: ReplayRequest,
  cwd: string,
): PreparedRun {
  const { simulation, known } = readCounterexample(path, cwd);
  const { property, ...schedule } = known;
  if (real && property === NO_BUSY_LOOP)
    throw invalidOptionsError(
      "A busy loop is only detected in virtual time. Replay this counterexample without --real.",
    );
  const isWarm = Boolean(simulation.app?.warm);
  if (isWarm && debugging)
    throw invalidOptionsError("A debugger can attach only to a replay in virtual time. Remove --inspect and --break.");
  const shown = relative(cwd, path);
  const request = {
    ...output,
    simulation,
    seed: known.seed,
    mode: real && !isWarm ? "real" : "replay",
    config: { replay: shown },
    replay: formatReplayCommand(shown, { real: real && true }),
  } as const;
  const recordWarm = (io: CommandIo) =>
    recordSearchOrReplay(request, io, async (_owner, run) => {
      const { replayOnReusedProcesses } = await import("../app/warm.ts");
      return judgeReplay(
        schedule,
        await replayOnReusedProcesses({ ...real, network, simulation, run, io }, schedule),
        property,
      );
    });
  const record = (io: CommandIo) =>
    recordSearchOrReplay(request, io, (owner, run) =>
      replayVirtually(simulation, schedule, owner, async (replay) => {
        const tell = (text: string) => io.stderr(`${text}\n`);
        const virtual = replay.run;
        if (debugging) {
          const debugged = await runDebugged(simulation, schedule, owner, { tell, ...debugging }, replay);
          return judgeReplay(schedule, await replay.judgeOther(debugged), property);
        }
        if (!real || virtual.gap !== undefined) return judgeReplay(schedule, virtual, property);
        const redis = await run.findRedis(real);
        io.progress.note(
          `Running on real processes. This takes about ${Math.ceil(virtual.endMs / 1_000)} s, as long as the simulation took in virtual time.`,
        );
        const observed = await replay.judgeOther(
          await runOnRealStage({ simulation, schedule, virtual, redis, hints: replay.realHints }, owner),
        );
        // Real processes capture no stack traces, so copy the source locations from the same faults in the virtual run.
        for (const struck of observed.timeline?.faults ?? []) {
          const same = virtual.timeline?.faults.find(({ fault }) => isDeepStrictEqual(fault.at, struck.fault.at));
          Object.assign(struck, { place: same?.place, caller: same?.caller });
        }
        const why = virtual.violation
          ? `The violation reproduces in virtual time. ${describeDifference(schedule.faults)} See timeline.txt in the run's folder for this run's events.`
          : "The violation no longer happens in virtual time either.";
        // Violating a different property does not confirm the counterexample, because a slow machine may be the cause.
        const other = observed.violation?.property === property ? undefined : observed.violation;
        const before = other ? `The run stopped earlier, at "${other.property}": ${other.message} ` : "";
        const checked = observed.checked.filter((name) => name !== other?.property);
        return judgeReplay(
          schedule,
          other ? { ...observed, checked, violation: undefined, gap: before.trim() } : observed,
          property,
          why,
        );
      }),
    );
  return { request, record: isWarm ? recordWarm : record, planText: () => counterexampleText(simulation, known) };
}

/** Explains why a violation found in virtual time may not reproduce on real processes. */
function describeDifference(faults: readonly CommandFault[]): string {
  const timing = "Real delays vary, so another run may reproduce the violation.";
  return faults.some(({ name }) => SEARCH_FAULTS[name].refusesConnections)
    ? `${timing} In this replay, a server that is down accepts a connection and closes it. A real one refuses it, and clients may react differently.`
    : timing;
}
