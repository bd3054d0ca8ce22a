import { KNOWN_FINDINGS_FILE, knownFindingsOptions, storedRunOptions } from "../../commands/config/common-options.ts";
import { resolveOptionPath } from "../../commands/config/config-file.ts";
import { acceptFindingsOfRun } from "../../commands/known/accept.ts";
import { findRunFolder } from "../../commands/stored-run.ts";
import { durationParser, integerParser, option, stringParser } from "../../core/config/option.ts";
import { invalidOptionsError } from "../../core/errors.ts";
import { sandboxOptions } from "../../sandbox/options.ts";
import { defineCommand, runFolderArgument } from "../command.ts";

const { group } = knownFindingsOptions.known;
const { out, config, printConfig } = storedRunOptions;

export const command = defineCommand({
  name: "accept",
  positionals: [runFolderArgument],
  options: {
    known: {
      ...knownFindingsOptions.known,
      whenAbsent: `the file that the run used, or ${KNOWN_FINDINGS_FILE}`,
      summary: "The known-findings file to update",
    },
    defect: option({
      group,
      type: integerParser({ min: 1 }),
      whenAbsent: "all",
      summary: "The number of the one defect to accept, as the run printed it",
    }),
    reason: option({ group, type: stringParser("TEXT"), summary: "Why the findings are accepted" }),
    time: option({
      group,
      type: durationParser(),
      whenAbsent: "twice the run's search time",
      summary:
        "For a simulation and app --virtual: CPU time to search for further findings that the first one may hide",
    }),
    ...sandboxOptions,
    out,
    config,
    printConfig,
  },
  examples: [
    { command: "accept", does: "accepts the latest run's findings, so that they do not fail later runs" },
    {
      command: "accept --defect 2 --reason 'The receiver drops repeated mails'",
      does: "accepts only the second defect, and records why",
    },
  ],
  async run({ options, positionals, file }, io) {
    const { values, origins } = options;
    const [named] = positionals;
    const context = { cwd: io.cwd, file };
    if (values.known === "none")
      throw invalidOptionsError("--known none gives no file to update. Pass a file name, or remove the option.");
    const request = {
      folder: findRunFolder(named, { cwd: io.cwd, out: resolveOptionPath(values.out, origins.out, context) }),
      path: resolveOptionPath(values.known, origins.known, context),
      reason: values.reason ?? "",
      defect: values.defect,
      timeMs: values.time,
      call: { name: "accept", options, positionals, context },
    };
    io.stdout(await acceptFindingsOfRun(request, io));
    return 0;
  },
});
