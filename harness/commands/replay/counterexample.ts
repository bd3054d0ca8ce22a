import { basename, resolve } from "node:path";
import type { ConvergeRun } from "../../converge/crdt-run.ts";
import type { ConvergePlan } from "../../converge/plan.ts";
import { type AnyContent, generatorOf, parseReplayFile } from "../../converge/replay-file.ts";
import { runReplay } from "../../converge/run-converge.ts";
import type { Counterexample } from "../../converge/search/counterexample.ts";
import { listRegionIds } from "../../converge/world/region.ts";
import { formatReplayCommand } from "../../core/config/rerun-command.ts";
import { readTextFile } from "../../core/text-file.ts";
import { requireLoadableCrdt } from "../converge/require-loadable.ts";
import {
  beginConvergeRun,
  buildConvergeResult,
  type ConvergeRequest,
  superviseAdapterProcesses,
} from "../converge/run.ts";
import type { CommandIo } from "../io.ts";
import { type PreparedRun, recordRun } from "../run.ts";
import { resolveStablePath } from "../stored-run.ts";
import { crdtOfCounterexample } from "../workloads.ts";

/**
 * Prepares the replay of a `harness converge` counterexample, to check whether it still fails.
 * @param named the file's path, as the user wrote it
 */
export function prepareCounterexampleReplay(
  named: string,
  output: Omit<ConvergeRequest, "plan" | "config" | "replay">,
  cwd: string,
): PreparedRun {
  const shown = resolveStablePath(named, cwd);
  const path = resolve(cwd, named);
  const text = readTextFile(path);
  const stored = parseReplayFile(text, shown);
  const { seed, regions, index, all } = stored;
  const crdt = crdtOfCounterexample(stored.crdt, path, cwd);
  const plan: ConvergePlan = {
    schema: "harness.plan/1",
    kind: "converge",
    seed,
    regions,
    index,
    crdts: [crdt],
    threads: 1,
    oracles: all ? "all" : "tiers",
  };
  const replay = formatReplayCommand(shown);
  const request = { ...output, plan, replay, config: { replay: shown, seed: String(seed) } };
  const record = (io: CommandIo) =>
    recordRun({ kind: "converge", request, io }, async (run) => {
      const loadable = await requireLoadableCrdt(crdt);
      const stopMarking = await superviseAdapterProcesses(run, [crdt]);
      const startedMs = performance.now();
      const outcome = await runReplay(loadable, stored).finally(stopMarking);
      const elapsedMs = performance.now() - startedMs;
      beginConvergeRun(request, run, io);
      return buildConvergeResult(request, replayedRun({ stored, outcome, text, elapsedMs, replay, named }), run, io);
    });
  return { request, planText: () => text, record };
}

/**
 * Wraps the outcome of one replayed counterexample as a `harness converge` run, so that the usual reports can show it.
 */
function replayedRun({
  stored,
  outcome,
  text,
  elapsedMs,
  replay,
  named,
}: {
  stored: AnyContent;
  outcome: Counterexample;
  text: string;
  elapsedMs: number;
  replay: string;
  named: string;
}): ConvergeRun {
  const { regions, seed, index, crdt } = stored;
  const { recording, ...shown } = outcome;
  const { oracle } = outcome;
  const fails = oracle !== "";
  const file = `counterexamples/${basename(named)}`;
  const { expected, actual } = stored;
  const migrated =
    "schedule" in stored && recording
      ? { crdt, seed, generator: generatorOf(stored), index, oracle: stored.oracle, expected, actual, ...recording }
      : undefined;
  return {
    mode: "fuzz",
    seed,
    threads: 1,
    durationMs: elapsedMs,
    warnings: [],
    ...judgeReplay(stored, outcome),
    crdts: [
      {
        name: crdt.name,
        regions,
        regionIds: listRegionIds(crdt).slice(0, regions),
        schedules: 1,
        events: outcome.eventsAfter,
        schedulesPerSecond: 0,
        elapsedMs,
        histogram: {},
        sometimes: {},
        failed: fails ? { [oracle]: 1 } : {},
        failures: fails ? [{ ...shown, seed, index, file, replay }] : [],
      },
    ],
    files: fails ? { [file]: migrated ?? text } : {},
  };
}

export function judgeReplay(
  { oracle: before }: AnyContent,
  { oracle, eventsAfter }: Counterexample,
): Pick<ConvergeRun, "status" | "statusReason"> {
  if (oracle !== "") {
    const other = oracle === before ? "" : `. Before, it failed by ${before}`;
    return { status: "failed", statusReason: `The schedule still fails with ${oracle}${other}.` };
  }
  if (eventsAfter === 0)
    return { status: "unknown", statusReason: "The counterexample has no steps, so nothing was tested." };
  return { status: "passed", statusReason: `The schedule no longer fails with ${before}.` };
}
