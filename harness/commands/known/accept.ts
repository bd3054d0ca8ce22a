import { existsSync } from "node:fs";
import { dirname, join, relative, resolve } from "node:path";
import { type Defect, formatDefectTitle } from "../../../reports/defects/defect.ts";
import { listDefects } from "../../../reports/defects/list.ts";
import { escapeAndTruncate, plural } from "../../../reports/format.ts";
import { invalidOptionsError } from "../../core/errors.ts";
import { redactSecretsIn } from "../../core/secrets.ts";
import {
  generalizeTrigger,
  matchesKnownFinding,
  selectAcceptedFindings,
  toKnownFindingEntries,
} from "../../results/known.ts";
import type { Result } from "../../results/result-schema.ts";
import { readResult } from "../../results/store.ts";
import { type IdentifiedFinding, readFindingsAndCoverage } from "../../results/tested.ts";
import { describeFindingKey } from "../../verdict/finding-key.ts";
import { KNOWN_FINDINGS_FILE } from "../config/common-options.ts";
import type { CommandIo } from "../io.ts";
import { type CommandCall, planSandbox } from "../sandboxed/plan.ts";
import { runInSandbox } from "../sandboxed/run.ts";
import { COUNTEREXAMPLE_FILE, readCounterexample } from "../simulation/counterexample.ts";
import { addToKnownFindingsFile, readKnownFindingsFile } from "./file.ts";
import { type FurtherSearch, searchFurther } from "./search-further.ts";

export interface AcceptFindingsRequest {
  /** The folder of the stored run whose findings are to be accepted as known. */
  folder: string;
  /** The known-findings file to write. Default: the one that the run used. */
  path: string | undefined;
  reason: string;
  /** The number of the only defect to accept. Default: all. */
  defect?: number | undefined;
  /** The CPU time budget for finding more violations. Default: twice the original search's budget. */
  timeMs: number | undefined;
  /** The command, whose options open the sandbox of that search. */
  call: CommandCall;
}

/**
 * Writes the findings of a run into the file of known findings. Resolves with what to tell the user.
 * @throws UsageError
 */
export async function acceptFindingsOfRun(request: AcceptFindingsRequest, io: CommandIo): Promise<string> {
  const result = readResult(request.folder);
  const tested = readFindingsAndCoverage(result);
  if (!tested)
    throw invalidOptionsError(
      `${result.id} has no findings that can be accepted. Pass a run of harness app, explore, lock or converge.`,
    );
  const { known: ofRun = "none" } = result.config;
  const path = request.path ?? resolve(io.cwd, ofRun === "none" ? KNOWN_FINDINGS_FILE : String(ofRun));
  if (!existsSync(dirname(path)))
    throw invalidOptionsError(`There is no folder ${dirname(path)}. Name another file with --known.`);
  const shown = relative(io.cwd, path);
  const entries = selectAcceptedFindings(readKnownFindingsFile(path), tested.command, tested.subjects);
  const defects = selectDefects(result, request.defect);
  const isSingle = request.defect !== undefined;
  const found = [...(isSingle ? defects[0]!.findings.map(generalizeTrigger) : tested.found)];
  const searches = result.kind === "simulation" ? (result.simulations ?? [{ ...result, folder: "." }]) : [];
  for (const search of searches.filter(
    ({ counterexample, mode, isWarm }) => counterexample && mode === "search" && !isWarm,
  )) {
    if (!found.some(({ subject }) => subject === search.simulation)) continue;
    const known = [...entries, ...tested.found].filter(({ subject }) => subject === search.simulation);
    const { simulation } = readCounterexample(join(request.folder, search.folder, COUNTEREXAMPLE_FILE), io.cwd);
    const more = await searchOn({ result: search, known, simulation, timeMs: request.timeMs }, request, io);
    found.push(...(isSingle ? selectSameDefect(more, defects[0]!, listDefects(result)) : more));
  }
  const added = toKnownFindingEntries(redactSecretsIn(found).filter((one) => !matchesKnownFinding(entries, one)));
  if (added.length === 0)
    return `${result.id} has no ${found.length > 0 ? "new " : ""}finding. ${shown} is unchanged.\n`;
  addToKnownFindingsFile(path, tested.command, added, request.reason);
  const lines = added.map(({ subject, message, ...key }) => {
    const about = tested.subjects.length > 1 ? `${subject}: ` : "";
    return `  ${escapeAndTruncate(about + describeFindingKey(key), 300)}: ${escapeAndTruncate(message.split("\n")[0]!, 200)}\n`;
  });
  if (added.some(({ faults }) => faults?.length === 0))
    lines.push("Review each finding without a fault: its entry accepts it under all conditions.\n");
  const next = request.reason === "" ? "Add a reason for each finding to the file, and commit it." : "Commit the file.";
  const titles = defects.map((defect) => `Accepted ${escapeAndTruncate(formatDefectTitle(defect), 300)}.\n`);
  return `Added ${plural(added.length, "known finding")} to ${shown}:\n${lines.join("")}${titles.join("")}${next}\n`;
}

/** @throws UsageError if the run has no defect with this number */
function selectDefects(result: Result, number: number | undefined): Defect[] {
  const all = listDefects(result);
  const chosen = all.filter((defect) => defect.number === (number ?? defect.number));
  if (number === undefined || chosen.length > 0) return chosen;
  const titles = all.map((defect) => `\n  ${escapeAndTruncate(formatDefectTitle(defect), 300)}`).join("");
  throw invalidOptionsError(
    `--defect ${number}: ${result.id} has no such defect. ${titles ? `Choose one of these:${titles}` : "Pass a run that failed."}`,
  );
}

/**
 * Selects the findings that show a simulation's defect under further faults, unless another of the run's defects
 * accounts for them.
 */
function selectSameDefect(
  found: readonly IdentifiedFinding[],
  defect: Defect,
  all: readonly Defect[],
): IdentifiedFinding[] {
  const ofOthers = all.flatMap(({ number, findings }) => (number === defect.number ? [] : findings));
  const underAnyFault = defect.findings.map((one) => ({ ...one, faults: undefined }));
  return found.filter((one) => matchesKnownFinding(underAnyFault, one) && !matchesKnownFinding(ofOthers, one));
}

async function searchOn(
  task: FurtherSearch,
  { call }: AcceptFindingsRequest,
  io: CommandIo,
): Promise<IdentifiedFinding[]> {
  const work = planSandbox({ ...call, storedApp: task.simulation.app });
  return work ? await runInSandbox("harness/commands/known/entry.js", task, work, io) : await searchFurther(task, io);
}
