import { writeFileSync } from "node:fs";
import { dirname, join, resolve } from "node:path";
import { commonOptions } from "../../commands/config/common-options.ts";
import type { CommandIo } from "../../commands/io.ts";
import { findRunFolder } from "../../commands/stored-run.ts";
import { didYouMean } from "../../core/config/nearest.ts";
import { listOption, option, stringParser } from "../../core/config/option.ts";
import { invalidOptionsError, messageOf, UsageError } from "../../core/errors.ts";
import { refuseForeignFile } from "../../core/own-file.ts";
import { makeFolders } from "../../core/storage-error.ts";
import { tryOr } from "../../core/try-or.ts";
import type { WholeHistory } from "../../history/export/binary.ts";
import { type ExportFormat, exportFormats } from "../../history/export/registry.ts";
import { histogramLog } from "../../results/histogram-log.ts";
import type { LockResult } from "../../results/lock-schema.ts";
import { readHistoryOfAnyVersion } from "../../results/migrate/history.ts";
import { readResult } from "../../results/store.ts";
import { defineCommand, runFolderArgument } from "../command.ts";

const group = "Export";
const formats = [...exportFormats, histogramLog];
const names = formats.map(({ name }) => name);

export const command = defineCommand({
  name: "export",
  positionals: [runFolderArgument],
  options: {
    format: listOption({
      group,
      type: stringParser(names.join("|")),
      default: ["csv"],
      examples: ["csv", "jepsen"],
      summary: `Formats to write: ${formats.map(({ name, summary }) => `${name} (${summary})`).join(", ")}`,
    }),
    to: option({
      group,
      type: stringParser("DIR"),
      whenAbsent: "the run's folder",
      summary: "Folder to write to",
    }),
    out: commonOptions.out,
    config: commonOptions.config,
    printConfig: commonOptions.printConfig,
  },
  examples: [
    { command: "export", does: "writes history.csv into the folder of the latest run" },
    {
      command: "export harness-results/latest --format jepsen,binary --to .",
      does: "writes two formats into this folder",
    },
  ],
  async run({ options: { values }, positionals: [named] }, io) {
    const wanted = values.format.map((name) => {
      const format = formats.find((one) => one.name === name);
      if (!format) throw new UsageError(`--format ${name}: there is no such format.${didYouMean(name, names)}`);
      return format;
    });
    const folder = findRunFolder(named, { cwd: io.cwd, out: values.out });
    const target = resolve(io.cwd, values.to ?? folder);
    for (const { file, signature } of wanted) refuseForeignFile(join(target, file), signature, "--to");
    let history: WholeHistory | undefined;
    for (const format of wanted) {
      if (isOfHistory(format)) history ??= await readWholeHistory(folder, io);
      const content = isOfHistory(format) ? format.write(history!) : format.write(readLockResult(folder));
      const file = join(target, format.file);
      try {
        makeFolders(dirname(file));
        writeFileSync(file, content);
      } catch (error) {
        throw new UsageError(`${file} cannot be written: ${messageOf(error)}.`, { code: "UNWRITABLE", cause: error });
      }
      io.stdout(`${file}\n`);
    }
    if (history) io.stderr(describePartialHistory(folder));
    return 0;
  },
});

const isOfHistory = (format: (typeof formats)[number]): format is ExportFormat => format !== histogramLog;

async function readWholeHistory(folder: string, io: CommandIo): Promise<WholeHistory> {
  const { armRounds, header, torn } = await readHistoryOfAnyVersion(folder);
  for (const { file, line } of torn)
    io.stderr(`The last line of ${file} (line ${line}) is incomplete, and was skipped.\n`);
  return { header, events: armRounds.flatMap((armRound) => armRound.events) };
}

/** A long run and a sweep store the events of only one round or step. Empty for other runs. */
function describePartialHistory(folder: string): string {
  const result = tryOr(() => readResult(folder), undefined);
  if (result?.kind !== "lock") return "";
  const { parts, sweep, simulated } = result;
  const part = parts && parts.done > 1 && `${simulated ? "part" : "round"} ${parts.shown} of ${parts.done}`;
  const stored = part || (sweep && "one step of the sweep");
  return stored ? `These events cover only ${stored}. --format hlog has the latencies of the whole run.\n` : "";
}

function readLockResult(folder: string): LockResult {
  const result = readResult(folder);
  if (result.kind === "lock") return result;
  throw invalidOptionsError(
    `--format hlog needs a run of harness lock, but ${folder} is of kind ${result.kind}. Choose another run.`,
  );
}
