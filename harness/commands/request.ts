import type { OptionTable, OptionValues, ResolvedOptions } from "../core/config/option.ts";
import { replayCommand } from "../core/config/rerun-command.ts";
import { redactSecretsIn } from "../core/secrets.ts";
import { refuseUnwritableFolder } from "../results/out-folder.ts";
import { outside } from "../sandbox/current.ts";
import type { commonOptions } from "./config/common-options.ts";
import { baseFolderOfOption, type ConfigFile, resolveOptionPath } from "./config/config-file.ts";
import { loadKnownFindings } from "./known/option.ts";
import { loadReporters } from "./reporters.ts";
import type { RunRequest } from "./run.ts";

/** A command's working directory, arguments and configuration file. */
export interface CommandRequestContext {
  cwd: string;
  /** The command line without node and script. */
  argv: readonly string[];
  file: Pick<ConfigFile, "path"> | undefined;
}

/** The validated options that all commands share. */
export interface ResolvedCommandOptions extends RunRequest {
  /** The final value of every option, which is stored in the result. */
  config: Readonly<Record<string, string | readonly string[]>>;
  /** The command line that reproduces the run. */
  replay: string;
}

/**
 * Reads the options that every command with a result has. Starts nothing.
 * @param command the command with its arguments, for `replay`
 * @param decided values that were drawn or derived, such as the seed
 * @throws UsageError for a results folder that cannot be written to, and for a reporter that does not exist
 */
export async function resolveCommandOptions<Table extends OptionTable>(
  command: string,
  table: Table,
  options: ResolvedOptions<Table>,
  context: CommandRequestContext,
  decided: Readonly<Record<string, string | number>> = {},
): Promise<ResolvedCommandOptions> {
  const config: Record<string, string | readonly string[]> = {};
  for (const [key, { repeatable }] of Object.entries(table)) {
    const texts = options.texts[key];
    if (texts === undefined || key === "printConfig" || key === "dryRun") continue;
    config[key] = repeatable ? texts : (texts[0] ?? "");
  }
  for (const [key, value] of Object.entries(decided)) config[key] = String(value);
  return {
    ...(await resolveOutputOptions(options, context)),
    accepted: "known" in table ? await loadKnownFindings(options, context) : undefined,
    config,
    replay: replayCommand(command, table, options, decided),
  };
}

/** Resolves the output options: the results folder, the reporters and `--json`. */
export async function resolveOutputOptions(
  { values, origins }: Pick<ResolvedOptions<OptionTable>, "values" | "origins">,
  context: CommandRequestContext,
): Promise<RunRequest> {
  const { out, reporter, json } = values as OptionValues<typeof commonOptions>;
  const outFolder = resolveOptionPath(out, origins.out, context);
  // A sandbox is opened only after this check has passed outside, where the folder is real.
  if (!outside.call) refuseUnwritableFolder(outFolder);
  // A dry run makes no report, so it loads the reporters only to validate those that the user has named.
  const isUnused = values.dryRun === true && origins.reporter?.kind === "default";
  return {
    argv: redactSecretsIn(context.argv),
    outFolder,
    reporters: isUnused ? [] : await loadReporters(reporter, baseFolderOfOption(origins.reporter, context)),
    json,
  };
}
