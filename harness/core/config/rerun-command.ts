// Builds every command line that Holdfast prints for repeating a run or a finding.
import { flagName, type OptionTable, type ResolvedOptions, shellQuote } from "./option.ts";

/** The flag values of a generated command line, by option key. An array repeats its flag, and `undefined` omits it. */
export type CommandLineFlags = Readonly<Record<string, string | number | boolean | readonly string[] | undefined>>;

/** Options that rerun commands omit, because they affect only the output or the machines used. */
export const OUTPUT_OPTION_KEYS = new Set([
  "out",
  "json",
  "reporter",
  "printConfig",
  "dryRun",
  "quiet",
  "color",
  "agents",
  "shards",
  "agentQueue",
  "emitTest",
  "remoteWorkers",
  "joinHost",
  "joinPort",
  "joinToken",
]);

/**
 * Formats an `npx harness` command line with these flags.
 * @param command the subcommand, with its arguments already quoted
 */
export function formatRerunCommand(command: string, flags: CommandLineFlags): string {
  const words = Object.entries(flags).flatMap(([key, value = []]) =>
    typeof value === "boolean"
      ? `--${value ? "" : "no-"}${flagName(key)}`
      : [value].flat().map((text) => `--${flagName(key)} ${shellQuote(String(text))}`),
  );
  return ["npx harness", command, ...words].join(" ");
}

/** The command that replays a stored counterexample or plan. */
export const formatReplayCommand = (path: string, flags: CommandLineFlags = {}): string =>
  formatRerunCommand(`replay ${shellQuote(path)}`, flags);

/**
 * Builds the command that repeats a run. Values from a preset or configuration file are not turned into flags, because
 * flags behave differently: their paths are relative to another folder, and they are not ignored where they do not
 * apply.
 * @param decided option overrides, such as the randomly chosen seed
 */
export function replayCommand<Table extends OptionTable>(
  command: string,
  table: Table,
  { texts, values, origins }: ResolvedOptions<Table>,
  decided: CommandLineFlags = {},
): string {
  const isImplied = (key: string) => ["default", "preset", "file"].includes(origins[key]?.kind ?? "default");
  const given = Object.entries(table)
    .filter(([key]) => !OUTPUT_OPTION_KEYS.has(key) && !(key in decided) && !isImplied(key))
    .map(([key, option]) => [key, option.boolean ? values[key] !== false : texts[key]]);
  return formatRerunCommand(command, { ...Object.fromEntries(given), ...decided });
}
