import { writeFileSync } from "node:fs";
import { dirname, join, resolve } from "node:path";
import { commonOptions } from "../../api/config/common-options.ts";
import { findRunFolder } from "../../api/stored-run.ts";
import { didYouMean } from "../../core/config/nearest.ts";
import { listOption, option, text } from "../../core/config/option.ts";
import { messageOf, UsageError } from "../../core/errors.ts";
import { makeFolders } from "../../core/storage-error.ts";
import { exportFormats } from "../../history/export/registry.ts";
import { readStoredHistory } from "../../history/read.ts";
import { defineCommand, runFolderArgument } from "../command.ts";

const group = "Export";
const names = exportFormats.map(({ name }) => name);

export const command = defineCommand({
  name: "export",
  positionals: [runFolderArgument],
  options: {
    format: listOption({
      group,
      type: text(names.join("|")),
      default: ["csv"],
      examples: ["csv", "jepsen"],
      summary: `Formats to write: ${exportFormats.map(({ name, summary }) => `${name} (${summary})`).join(", ")}`,
    }),
    to: option({
      group,
      type: text("DIR"),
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
      const format = exportFormats.find((one) => one.name === name);
      if (!format) throw new UsageError(`--format ${name}: there is no such format.${didYouMean(name, names)}`);
      return format;
    });
    const folder = findRunFolder(named, { cwd: io.cwd, out: values.out });
    const { armRounds, header, torn } = await readStoredHistory(folder);
    for (const { file, line } of torn)
      io.stderr(`The last line of ${file} (line ${line}) is incomplete, and is left out.\n`);
    const events = armRounds.flatMap((armRound) => armRound.events);
    for (const format of wanted) {
      const file = join(resolve(io.cwd, values.to ?? folder), format.file);
      try {
        makeFolders(dirname(file));
        writeFileSync(file, format.write({ header, events }));
      } catch (error) {
        throw new UsageError(`${file} cannot be written: ${messageOf(error)}.`, { code: "UNWRITABLE", cause: error });
      }
      io.stdout(`${file}\n`);
    }
    return 0;
  },
});
