import { KNOWN_FILE, knownOptions, storedRunOptions } from "../../api/config/common-options.ts";
import { pathOf } from "../../api/config/config-file.ts";
import { acceptRun } from "../../api/known/accept.ts";
import { findRunFolder } from "../../api/stored-run.ts";
import { duration, option, text } from "../../core/config/option.ts";
import { impossible } from "../../core/errors.ts";
import { defineCommand, runFolderArgument } from "../command.ts";

const { group } = knownOptions.known;
const { out, config, printConfig } = storedRunOptions;

export const command = defineCommand({
  name: "accept",
  positionals: [runFolderArgument],
  options: {
    known: { ...knownOptions.known, whenAbsent: `that of the run, or ${KNOWN_FILE}`, summary: "The file to add to" },
    reason: option({ group, type: text("TEXT"), summary: "Why the findings are accepted" }),
    time: option({
      group,
      type: duration(),
      whenAbsent: "twice that of the run",
      summary: "For a simulation and app --virtual: processor time to search for the findings behind the first one",
    }),
    out,
    config,
    printConfig,
  },
  examples: [
    { command: "accept", does: "lets the findings of the latest run no longer fail a run" },
    { command: "accept --reason 'The receiver drops repeated mails'", does: "also says why" },
  ],
  async run({ options: { values, origins }, positionals: [named], file }, io) {
    const context = { cwd: io.cwd, file };
    if (values.known === "none") throw impossible("--known none names no file to add to. Name one, or leave it out.");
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
