import { type Command, formatUsage } from "../../harness/cli/command.ts";
import { commandIndex } from "../../harness/cli/commands/index.ts";
import { commonOptions } from "../../harness/commands/config/common-options.ts";
import { flagText, listOptionEnvVariableNames, type OptionMetadata } from "../../harness/core/config/option.ts";
import { sandboxOptions } from "../../harness/sandbox/options.ts";
import { code, definitions, page, sentence, table } from "./markdown.ts";
import { modesSection } from "./modes.ts";

/** The command whose table first had a row, by the row's text. */
type DescribedOptions = Map<string, string>;

/** Every command with its arguments, options and examples. */
export async function commandsPage(): Promise<string> {
  const sections: string[] = [];
  const described: DescribedOptions = new Map();
  for (const { summary, load } of commandIndex) sections.push(section(summary, await load(), described));
  return page(
    "Commands",
    "Each option can be a flag, an environment variable or a [configuration key](../configuration.md): `--job-time`, " +
      "`HARNESS_JOB_TIME` or `jobTime`. If a variable has another name, its row says so. " +
      "`harness COMMAND --help-all` prints the same options, with examples.",
    [common(), ...sections],
  );
}

function section(summary: string, command: Command, described: DescribedOptions): string {
  const { name, note, positionals = [], options } = command;
  const own = Object.entries(options).filter(
    ([key]) => !(key in commonOptions || key in sandboxOptions) || !("config" in options),
  );
  return [
    `## harness ${name}`,
    sentence(summary),
    ...(note === undefined ? [] : [note]),
    ...(positionals.length === 0
      ? []
      : [
          `Usage: ${code(`harness ${formatUsage(command)}`)}`,
          definitions(
            positionals.map(({ name: word, summary: meaning, choices }) => [
              word,
              choices ? `${meaning}: ${choices.map(code).join(", ")}` : meaning,
            ]),
          ),
        ]),
    ...describeOptions(own.map(optionRow), name, described),
    ...(name === "app" ? [modesSection()] : []),
  ].join("\n\n");
}

const common = (): string =>
  [
    "## Common options",
    "These options apply to every command that runs a test. In a configuration file, common options go at the top level.",
    optionTable(Object.entries(commonOptions).map(optionRow)),
    "The commands that run your code also take the options of the [sandbox](../configuration.md#the-sandbox).",
    optionTable(Object.entries(sandboxOptions).map(optionRow)),
  ].join("\n\n");

type Row = readonly [flag: string, description: string];

const optionTable = (rows: readonly Row[]): string => table(["flag", "description"], rows);

function optionRow([key, option]: readonly [string, OptionMetadata]): Row {
  const flag = flagText(key, option);
  const variables = listOptionEnvVariableNames(key, option);
  const followsRule = variables.length === 1 && !flag.startsWith("--no-");
  return [
    code(option.boolean ? flag : `${flag} ${option.argument ?? "VALUE"}`),
    describeOption(option) + (followsRule ? "" : `. Variable: ${variables.map(code).join(", ")}`),
  ];
}

/** A table of a command's options. Those that an earlier command also has are only named, with a link to it. */
function describeOptions(rows: readonly Row[], command: string, described: DescribedOptions): string[] {
  const byCommand = Map.groupBy(rows, (row) => described.getOrInsert(row.join(), command));
  const own = byCommand.get(command);
  byCommand.delete(command);
  const shared = [...byCommand].map(([first, same]) => {
    const flags = same.map(([flag]) => flag.replace(/ .*/, "`")).join(", ");
    return `${flags} (see [${first}](#harness-${first}))`;
  });
  return [
    ...(own ? [optionTable(own)] : []),
    ...(shared.length > 0 ? [`\`harness ${command}\` also takes ${shared.join(", and ")}.`] : []),
  ];
}

function defaultOf({ default: preset, whenAbsent, boolean }: OptionMetadata): string {
  if (boolean) return "";
  if (preset !== undefined) return code([preset].flat().join(","));
  return whenAbsent ?? "";
}

function describeOption(option: OptionMetadata): string {
  const { summary, alias, repeatable, examples = [] } = option;
  const preset = defaultOf(option);
  return [
    summary,
    ...(alias === undefined ? [] : [`Alias: ${code(`--${alias}`)}`]),
    ...(repeatable ? ["Repeatable"] : []),
    ...(preset === "" ? [] : [`Default: ${preset}`]),
    ...(examples.length > 0 ? [`Example: ${examples.map(code).join(", ")}`] : []),
  ].join(". ");
}
