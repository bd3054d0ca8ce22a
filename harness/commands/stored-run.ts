import { existsSync, readdirSync, realpathSync, statSync } from "node:fs";
import { basename, dirname, isAbsolute, join, relative, resolve } from "node:path";
import { invalidOptionsError, messageOf, UsageError } from "../core/errors.ts";
import { readTextFile } from "../core/text-file.ts";
import { formatCountWithNoun } from "../core/words.ts";
import { isHtmlDocument, readEmbeddedResults } from "../results/in-page.ts";
import type { Result, RunResult } from "../results/result-schema.ts";
import { PLAN_FILE, RESULT_FILE, readResult } from "../results/store.ts";
import { suggestRunFolder } from "../results/stored-document.ts";
import { commonOptions } from "./config/common-options.ts";
import { followMovedRun } from "./moved-run.ts";

/**
 * The folder of a stored run. The user can name the folder, or a file in it. The default is the latest run. The link
 * `latest` is resolved at once, because a new run would change it.
 */
export function findRunFolder(
  named: string | undefined,
  { cwd, out = commonOptions.out.read(undefined) }: { cwd: string; out?: string },
): string {
  const path = pathOfRun(named ?? join(out, "latest"), { cwd, out });
  if (!existsSync(path)) {
    throw new UsageError(
      named === undefined
        ? `There is no run in ${resolve(cwd, out)} yet. Create one with harness lock, or name a run's folder.`
        : `There is no run at ${path}, and no run with that name in ${resolve(cwd, out)}.`,
      { code: "NO_RUN" },
    );
  }
  try {
    const real = realpathSync(path);
    if (!statSync(real).isDirectory()) return dirname(real);
    const hint = isRun(real) ? undefined : suggestRunFolder(path);
    if (hint !== undefined) throw new UsageError(`${hint}.`, { code: "NO_RUN" });
    return real;
  } catch (error) {
    if (error instanceof UsageError) throw error;
    throw new UsageError(`${path} cannot be read: ${messageOf(error)}`, { code: "NO_RUN", cause: error });
  }
}

/** Resolves a run argument, which is either a path or a name inside the `--out` folder, such as `latest`. */
function pathOfRun(named: string, { cwd, out }: { cwd: string; out: string }): string {
  const direct = resolve(cwd, named);
  const byName = resolve(cwd, out, named);
  return !existsSync(direct) && existsSync(byName) ? byName : resolve(cwd, followMovedRun(named, cwd));
}

const isRun = (folder: string): boolean => existsSync(join(folder, PLAN_FILE)) || existsSync(join(folder, RESULT_FILE));

/**
 * A path that stays valid when there are new runs: links such as `latest` are resolved. It is relative if it is below
 * the working folder.
 */
export function resolveStablePath(named: string, cwd: string): string {
  const path = resolve(cwd, named);
  if (!existsSync(path)) return named;
  const real = realpathSync(path);
  if (real === path) return named;
  const way = relative(realpathSync(cwd), real);
  return way === "" || way.startsWith("..") || isAbsolute(way) ? real : way;
}

/** Whether a command-line argument names a JSON file rather than a run folder. */
export const isJsonFilePath = (path: string): boolean => basename(path).includes(".json");

export interface LabelledStoredResult {
  result: RunResult;
  /** The name that the user gave. `latest` is replaced by the name of the run folder. */
  label: string;
  /** The real path of the run's folder or file. */
  path: string;
}

/**
 * Finds a stored result to compare. `named` is a run folder, a result file, an HTML report or a run's name. `latest`,
 * or an `--out` folder, resolves to the newest run that is not a comparison.
 */
export function findStoredResult(named: string, { cwd, out }: { cwd: string; out: string }): LabelledStoredResult {
  const [, file = named, number] = /^(.*\.html?)#(?:report-)?(\d+)$/i.exec(named) ?? [];
  const path = resolveResultPath(file, { cwd, out });
  const text = statSync(path).isFile() ? readTextFile(path) : "";
  const result = isHtmlDocument(text) ? pickFromPage(text, { named: file, path, number }) : readResult(path);
  if (result.kind === "compare")
    throw invalidOptionsError(`${named} is already a comparison. Pass the two original runs instead.`);
  return { result, label: labelOf(named, path), path: realpathSync(path) };
}

/**
 * Extracts one run's result from an HTML report.
 * @param number the 1-based position in a bundle of reports. Optional if the bundle contains only one run
 */
function pickFromPage(
  page: string,
  { named, path, number }: { named: string; path: string; number: string | undefined },
): Result {
  const results = readEmbeddedResults(page, named);
  if (results.length === 0) return findBesidePage(page, named, path);
  const runs = results.filter(({ kind }) => kind !== "compare");
  const picked = number !== undefined ? results[Number(number) - 1] : runs.length === 1 ? runs[0] : undefined;
  if (picked !== undefined) return picked;
  if (runs.length === 0) throw invalidOptionsError(`${named} has only comparisons; compare their runs.`);
  const choices = runs.map((run) => `${named}#${results.indexOf(run) + 1} (${run.id})`);
  throw invalidOptionsError(
    `${named} has ${formatCountWithNoun(results.length, "report")}. Name one of its runs: ${choices.join(", ")}.`,
  );
}

/**
 * Older HTML reports embed no result, so read the result.json in the same folder, provided that it belongs to the same
 * run.
 */
function findBesidePage(page: string, named: string, path: string): Result {
  const beside = existsSync(join(dirname(path), RESULT_FILE)) ? readResult(dirname(path)) : undefined;
  if (beside !== undefined && page.includes(`Run ${beside.id},`)) return beside;
  const isCutOff = /<html/i.test(page) && !/<\/html>\s*$/i.test(page);
  const why = isCutOff
    ? "The HTML file is truncated."
    : "Only run reports from Holdfast 0.4 or later embed their result.";
  throw new UsageError(
    `${named} has no result in it. ${why} Pass the run's ${RESULT_FILE} instead, or copy that file into the same folder.`,
    { code: "NO_RESULT" },
  );
}

function resolveResultPath(named: string, { cwd, out }: { cwd: string; out: string }): string {
  if (named === "latest" && !existsSync(resolve(cwd, named))) return newestRun(resolve(cwd, out));
  const path = pathOfRun(named, { cwd, out });
  if (existsSync(path))
    return (statSync(path).isDirectory() && !isRun(path) && findNewestRun(path, isComparable)) || path;
  throw new UsageError(
    `There is no result at ${path}: name a run's folder, a ${RESULT_FILE}, a report.html, or latest.`,
    {
      code: "NO_RESULT",
    },
  );
}

/**
 * Finds the newest run folder of a matching kind that contains a result. The timestamps in the folder names decide,
 * because they survive a download. They count whole seconds, so the time of the result file breaks a tie.
 */
export function findNewestRun(folder: string, isKind: (kind: string) => boolean): string | undefined {
  const time = (name: string) => /-(\d{8}T\d{6}Z)-/.exec(name)?.[1] ?? "";
  const endedMs = (name: string) => statSync(join(folder, name, RESULT_FILE)).mtimeMs;
  const runs = (existsSync(folder) ? readdirSync(folder) : [])
    .filter(
      (name) => time(name) !== "" && isKind(name.split("-")[0] ?? "") && existsSync(join(folder, name, RESULT_FILE)),
    )
    .sort((a, b) => time(a).localeCompare(time(b)) || endedMs(a) - endedMs(b));
  const newest = runs.at(-1);
  return newest === undefined ? undefined : join(folder, newest);
}

const isComparable = (kind: string): boolean => kind !== "compare";

function newestRun(folder: string): string {
  const newest = findNewestRun(folder, isComparable);
  if (newest !== undefined) return newest;
  throw new UsageError(`There is no run in ${folder} yet. Create one with harness lock, or name a run's folder.`, {
    code: "NO_RUN",
  });
}

function labelOf(named: string, path: string): string {
  if (!/(^|[/\\])latest[/\\]?$/.test(named)) return named;
  const real = realpathSync(path);
  return basename(real) === RESULT_FILE ? basename(dirname(real)) : basename(real);
}
