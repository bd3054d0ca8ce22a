import { flag, listOption, option, stringParser } from "../../core/config/option.ts";

const group = "Output and configuration";

/** Options of every command that runs something. In a configuration file, they are at the top level. */
export const commonOptions = {
  out: option({
    group,
    type: stringParser("DIR"),
    default: "harness-results",
    summary: "Folder for results. Each run creates its own subfolder",
  }),
  json: flag({ group, summary: "Print the result as one JSON document on stdout" }),
  reporter: listOption({
    group,
    type: stringParser("NAME|FILE"),
    default: ["terminal", "html"],
    summary: "Reports to generate: names, or a module of your own",
  }),
  config: option({
    group,
    type: stringParser("FILE"),
    whenAbsent: "harness.config.{ts,js,json}, or harness in package.json",
    summary: "Configuration file",
  }),
  printConfig: flag({ group, summary: "Print all options and where each value comes from. Nothing is started" }),
  dryRun: flag({ group, summary: "Print the plan. Nothing is started" }),
  quiet: flag({ group, summary: "Show no progress, only the result" }),
  color: flag({ group, default: "true", summary: "Use no colours (the variables NO_COLOR and FORCE_COLOR work too)" }),
} as const;

export const KNOWN_FINDINGS_FILE = "harness.known.yaml";

/**
 * The `--known` option, shared by the commands that can tolerate known findings. In a configuration file, it is at the
 * top level.
 */
export const knownFindingsOptions = {
  known: option({
    group,
    type: stringParser("FILE"),
    whenAbsent: `${KNOWN_FINDINGS_FILE}, if it exists in the working folder`,
    summary: "File of known findings, which do not fail the run. With --known none, every finding fails the run",
  }),
} as const;

const { out, json, reporter, config, printConfig, color } = commonOptions;

/** Options of the commands that read stored runs. They have no plan and no progress. */
export const storedRunOptions = { out, json, reporter, config, printConfig, color } as const;
