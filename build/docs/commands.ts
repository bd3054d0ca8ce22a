import type { Command } from "../../harness/cli/command.ts";
import { commandIndex } from "../../harness/cli/commands/index.ts";
import { commonOptions } from "../../harness/commands/config/common-options.ts";
import { flagText, listOptionEnvVariableNames, type OptionMetadata } from "../../harness/core/config/option.ts";
import { code, definitions, page, sentence, table } from "./markdown.ts";
import { modesSection } from "./modes.ts";

/** Every command with its arguments, options and examples. */
export async function commandsPage(): Promise<string> {
  const sections: string[] = [];
  // One after the other. If several are loaded at once, jiti can return a module that is not complete.
  for (const { summary, load } of commandIndex) sections.push(section(summary, await load()));
  return page(
    "Commands",
    "Each option can be a flag, an environment variable or a [configuration key](../configuration.md): `--job-time`, " +
      "`HARNESS_JOB_TIME` or `jobTime`. `harness COMMAND --help-all` prints the same options.",
    [common(), ...sections],
  );
}

function section(summary: string, command: Command): string {
  const { name, note, positionals = [], options, examples } = command;
  const words = positionals.map(({ name: word, required, many }) =>
    required ? `${word}${many ? "..." : ""}` : `[${word}${many ? "..." : ""}]`,
  );
  const own = Object.entries(options).filter(([key]) => !(key in commonOptions) || !("config" in options));
  return [
    `## harness ${name}`,
    sentence(summary),
    ...(note === undefined ? [] : [note]),
    ...(positionals.length === 0
      ? []
      : [
          `Usage: ${code(`harness ${[name, ...words].join(" ")}`)}`,
          definitions(
            positionals.map(({ name: word, summary: meaning, choices }) => [
              word,
              choices ? `${meaning}: ${choices.map(code).join(", ")}` : meaning,
            ]),
          ),
        ]),
    ...(own.length === 0 ? [] : [optionTable(own)]),
    "Examples:",
    definitions(examples.map(({ command: example, does }) => [`harness ${example}`, does])),
    ...(name === "app" ? [modesSection()] : []),
  ].join("\n\n");
}

const common = (): string =>
  [
    "## Common options",
    "These options apply to every command that runs a test. In a configuration file, common options go at the top level.",
    optionTable(Object.entries(commonOptions)),
  ].join("\n\n");

function optionTable(options: readonly (readonly [string, OptionMetadata])[]): string {
  return table(
    ["flag", "variable", "description"],
    options.map(([key, option]) => [
      code(option.boolean ? flagText(key, option) : `${flagText(key, option)} ${option.argument ?? "VALUE"}`),
      listOptionEnvVariableNames(key, option)
        .map((name) => code(name))
        .join(", "),
      describeOption(option),
    ]),
  );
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
