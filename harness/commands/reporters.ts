import { appendFileSync, existsSync } from "node:fs";
import { basename, join, relative, resolve } from "node:path";
import type { Reporter, ReporterContext, ReporterOutput, RunBegin } from "../contracts/reporter.ts";
import { didYouMean } from "../core/config/nearest.ts";
import { messageOf, UsageError } from "../core/errors.ts";
import { loadModule } from "../core/load-module.ts";
import { findSystemResourceError } from "../core/storage-error.ts";
import { refuseLargeFile } from "../core/text-file.ts";
import { unlessAborted } from "../core/waiting.ts";
import { withFullStop } from "../results/causes.ts";
import type { Result } from "../results/result-schema.ts";
import { serializeResult, writeAtomically } from "../results/store.ts";
import { outside } from "../sandbox/current.ts";
import type { CommandIo } from "./io.ts";
import { whyNotLoadable } from "./module-probe.ts";
import { parseWorkloadText } from "./workload-text.ts";

export interface NamedReporter {
  name: string;
  reporter: Reporter<Result>;
}

/**
 * Loads the reporters of `--reporter`, by name or from a user's file. Throws `UsageError`, so that a wrong reporter is
 * refused before the run.
 * @param folder the folder for relative paths
 */
export async function loadReporters(names: readonly string[], folder: string): Promise<NamedReporter[]> {
  await outside.call?.("loadReporters", names, folder);
  const loaded: NamedReporter[] = [];
  // In a sandbox, the reporters run in the process outside.
  for (const name of new Set(names))
    loaded.push({ name, reporter: outside.call ? {} : await loadReporter(name, folder) });
  return loaded;
}

interface ReportOptions {
  reporters: readonly NamedReporter[];
  /** Absolute path of the run folder. */
  folder: string;
  /** True to reserve stdout for the JSON result, and redirect the reporters' output to stderr. */
  json: boolean;
  io: CommandIo;
}

/** What a sandbox sends to the process outside, which has loaded the reporters. */
export interface ReportOrder extends Pick<ReportOptions, "folder" | "json"> {
  names: string[];
}

const toOrder = ({ reporters, folder, json }: ReportOptions): ReportOrder => ({
  names: reporters.map(({ name }) => name),
  folder,
  json,
});

/** Tells every reporter that a run begins, and does not wait for them. If a reporter fails, it prints a message. */
export function notifyRunBegin(begin: RunBegin, options: ReportOptions): void {
  if (outside.call) return void outside.call("notifyRunBegin", begin, toOrder(options));
  const { reporters, folder, json, io } = options;
  for (const { name, reporter } of reporters) {
    if (!reporter.onBegin) continue;
    const tell = async () => {
      const output = (await reporter.onBegin?.(begin, contextOf(options))) ?? {};
      writeOutput(output, folder, json ? io.stderr : io.stdout);
    };
    tell().catch((error: unknown) =>
      io.stderr(`The reporter ${name} failed at the start of the run: ${withFullStop(messageOf(error))}\n`),
    );
  }
}

/** The exit code if a report could not be made. */
export const REPORT_FAILED_EXIT_CODE = 69;

/**
 * Makes every report. If a reporter fails, it prints a message, and the others still run.
 * @returns whether all of them were made
 */
export async function runReporters(result: Result, options: ReportOptions): Promise<boolean> {
  if (outside.call) return await outside.call("runReporters", result, toOrder(options));
  const { reporters, folder, json, io } = options;
  if (json) io.stdout(serializeResult(result));
  const written: string[] = [];
  let isWhole = true;
  const { aborted } = io.signal;
  // Run the terminal reporter last, because it prints the path of the HTML report.
  const isLast = ({ name }: NamedReporter) => Number(name === "terminal");
  for (const { name, reporter } of reporters.toSorted((a, b) => isLast(a) - isLast(b))) {
    if (json && name === "terminal") continue;
    try {
      const output =
        (await settled(io.signal, async () =>
          reporter.onResult?.(result, { ...contextOf(options), hasPage: existsSync(join(folder, PAGE_FILE)) }),
        )) ?? {};
      writeOutput(output, folder, json ? io.stderr : io.stdout);
      written.push(...Object.keys(output.files ?? {}));
    } catch (error) {
      isWhole = false;
      const stored = findSystemResourceError(error) ? "" : " The result itself is stored.";
      io.stderr(`The report ${name} could not be generated: ${withFullStop(messageOf(error))}${stored}\n`);
    }
  }
  if (io.signal.aborted && !aborted)
    io.stderr(
      "The run finished and its result is stored, but report generation was interrupted. Run harness report to generate the reports.\n",
    );
  if (!json) printWritten(written, { reporters, folder, io });
  return isWhole;
}

export const PAGE_FILE = "report.html";
export const HTML_REPORTER_NAME = "html";

/** Rewrites report.html for a run in progress, if the user wants that report. */
export async function updateLiveHtmlReport(result: Result, options: ReportOptions): Promise<void> {
  if (!options.reporters.some(({ name }) => name === HTML_REPORTER_NAME)) return;
  try {
    const reporter = await loadReporter(HTML_REPORTER_NAME, options.folder);
    writeOutput((await reporter.onResult?.(result, contextOf(options))) ?? {}, options.folder, () => {});
  } catch {
    // Ignore a failed update of report.html. A persistent error is reported when the final report is written.
  }
}

/**
 * Awaits a reporter, but rejects if the event loop empties first (Node would exit silently) or if a signal arrives
 * during the call. An earlier signal is ignored, because an interrupted run still needs its reports.
 */
async function settled<Value>(signal: AbortSignal, call: () => Promise<Value>): Promise<Value> {
  let giveUp = () => {};
  const nothingLeft = new Promise<never>((_, reject) => {
    giveUp = () => reject(new Error("it waits for a promise that never settles"));
  });
  process.once("beforeExit", giveUp);
  const result = Promise.race([call(), nothingLeft]);
  return await (signal.aborted ? result : unlessAborted(signal, result)).finally(() =>
    process.off("beforeExit", giveUp),
  );
}

function contextOf({ folder, json, io: { colour, width, environment, cwd } }: ReportOptions): ReporterContext {
  return { folder, width, environment, cwd, colour: json ? colour.stderr : colour.stdout };
}

/** Prints the paths of the report files. Skips report.html if the terminal reporter has already printed its path. */
function printWritten(
  written: readonly string[],
  { reporters, folder, io }: Pick<ReportOptions, "reporters" | "folder" | "io">,
): void {
  const pageIsNamed = reporters.some(({ name }) => name === "terminal");
  for (const file of written.filter((name) => name !== PAGE_FILE || !pageIsNamed)) {
    const path = join(folder, file);
    const shown = relative(io.cwd, path);
    io.stderr(`Wrote ${shown.startsWith("..") ? path : shown}\n`);
  }
}

async function loadReporter(name: string, folder: string): Promise<Reporter<Result>> {
  const { builtInReporters, findReporter } = await import("../../reports/registry.ts");
  const builtIn = findReporter(name);
  if (builtIn) return builtIn;
  const path = resolve(folder, name);
  if (!parseWorkloadText(name).isFile) {
    const names = builtInReporters.map((reporter) => reporter.name);
    throw new UsageError(`--reporter ${name}: there is no such reporter.${didYouMean(name, names)}`, {
      code: "UNKNOWN_NAME",
    });
  }
  if (!existsSync(path))
    throw new UsageError(`--reporter ${name}: there is no such file (${path}).`, { code: "NO_FILE" });
  refuseLargeFile(path);
  const reporter = readReporterModule(await loadReporterModule(path));
  if (typeof reporter !== "string") return reporter;
  throw new UsageError(`--reporter ${name}: ${reporter}.`, { code: "BAD_MODULE" });
}

async function loadReporterModule(path: string): Promise<unknown> {
  const reason = await whyNotLoadable(path);
  if (reason !== undefined) throw new UsageError(`--reporter: ${reason}`, { code: "BAD_MODULE" });
  try {
    return await loadModule(path);
  } catch (error) {
    throw new UsageError(`--reporter: ${messageOf(error)}`, { code: "BAD_MODULE", cause: error });
  }
}

/**
 * The reporter that a user's module exports: an object with `onResult` or `onBegin`, or a function that makes one, as
 * the default export or as `reporter`. A string says what is wrong with the module.
 */
export function readReporterModule(exports: unknown): Reporter<Result> | string {
  const exported = propertyOf(exports, "default") ?? propertyOf(exports, "reporter") ?? exports;
  const inner = propertyOf(exported, "default") ?? exported;
  const made: unknown = typeof inner === "function" ? inner() : inner;
  const [onBegin, onResult] = [propertyOf(made, "onBegin"), propertyOf(made, "onResult")];
  if (typeof onResult !== "function" && typeof onBegin !== "function") {
    return "it must export, as default or as `reporter`, an object with a function `onResult(result, context)`";
  }
  const reporter: Reporter<Result> = {};
  if (typeof onBegin === "function") reporter.onBegin = onBegin.bind(made);
  if (typeof onResult === "function") reporter.onResult = onResult.bind(made);
  return reporter;
}

function propertyOf(value: unknown, name: string): unknown {
  return typeof value === "object" && value !== null ? Reflect.get(value, name) : undefined;
}

function writeOutput(
  { stdout, files = {}, append = {} }: ReporterOutput,
  folder: string,
  print: (text: string) => void,
): void {
  for (const [name, contents] of Object.entries(files)) {
    // Reject file names that contain a path, so that a reporter's files stay inside the run folder.
    if (basename(name) !== name) throw new Error(`"${name}" is not a plain file name`);
    // Write atomically: a truncated report could pass for a complete one, and would use disk space that the result may
    // need.
    writeAtomically(join(folder, name), contents);
  }
  for (const [path, text] of Object.entries(append)) appendFileSync(path, text);
  if (stdout !== undefined && stdout !== "") print(stdout.endsWith("\n") ? stdout : `${stdout}\n`);
}
