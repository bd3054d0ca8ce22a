import { KNOWN_FILE, knownOptions, storedRunOptions } from "../../commands/config/common-options.ts";
import { pathOf } from "../../commands/config/config-file.ts";
import { acceptRun } from "../../commands/known/accept.ts";
import { findRunFolder } from "../../commands/stored-run.ts";
import { duration, option, text } from "../../core/config/option.ts";
import { impossible } from "../../core/errors.ts";
import { defineCommand, runFolderArgument } from "../command.ts";

const { group } = knownOptions.known;
const { out, config, printConfig } = storedRunOptions;

export const command = defineCommand({
  name: "accept",
  positionals: [runFolderArgument],
  options: {
    known: {
      ...knownOptions.known,
      whenAbsent: `the file that the run used, or ${KNOWN_FILE}`,
      summary: "The known-findings file to update",
    },
    reason: option({ group, type: text("TEXT"), summary: "Why the findings are accepted" }),
    time: option({
      group,
      type: duration(),
      whenAbsent: "twice the run's search time",
      summary:
        "For a simulation and app --virtual: CPU time to search for further findings that the first one may hide",
    }),
    out,
    config,
    printConfig,
  },
  examples: [
    { command: "accept", does: "accepts the latest run's findings, so that they do not fail later runs" },
    {
      command: "accept --reason 'The receiver drops repeated mails'",
      does: "also records why the findings are accepted",
    },
  ],
  async run({ options: { values, origins }, positionals: [named], file }, io) {
    const context = { cwd: io.cwd, file };
    if (values.known === "none")
      throw impossible("--known none gives no file to update. Pass a file name, or remove the option.");
    const request = {
      folder: findRunFolder(named, { cwd: io.cwd, out: pathOf(values.out, origins.out, context) }),
      path: pathOf(values.known, origins.known, context),
      reason: values.reason ?? "",
      timeMs: values.time,
    };
    io.stdout(await acceptRun(request, io));
    return 0;
  },
});
