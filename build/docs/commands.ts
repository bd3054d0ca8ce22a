import { commonOptions } from "../../harness/api/config/common-options.ts";
import type { Command } from "../../harness/cli/command.ts";
import { commandIndex } from "../../harness/cli/commands/index.ts";
import { flagText, listVariableNames, type OptionData } from "../../harness/core/config/option.ts";
import { code, page, sentence, table } from "./markdown.ts";

/** Every command with its arguments, options and examples. */
export async function commandsPage(): Promise<string> {
  const sections: string[] = [];
  // One after the other. If several are loaded at once, jiti can return a module that is not complete.
  for (const { summary, load } of commandIndex) sections.push(section(summary, await load()));
  return page(
    "Commands",
    "The arguments and options of each command. `harness COMMAND --help-all` shows the same on the terminal. Every option has three " +
      "names: a flag, a variable, and a key in the configuration file (`--job-time`, `HARNESS_JOB_TIME`, `jobTime`). If it is set in " +
      "several places, the flag counts first, then the variable, then the file. " +
      "[Configuration](configuration.md) says more.",
    [...sections, common()],
  );
}

function section(summary: string, command: Command): string {
  const { name, note, positionals = [], options, examples } = command;
  const words = positionals.map(({ name: word, required, many }) =>
    required ? `${word}${many ? "..." : ""}` : `[${word}${many ? "..." : ""}]`,
  );
  const own = Object.entries(options).filter(([key]) => !(key in commonOptions) || !("config" in options));
  const takesCommon = Object.keys(commonOptions).every((key) => key in options);
  return [
    `## harness ${name}`,
    sentence(summary),
    ...(note === undefined ? [] : [note]),
    `\`\`\`text\nharness ${[name, ...words, "[options]"].join(" ")}\n\`\`\``,
    ...(positionals.length === 0
      ? []
      : [
          table(
            ["argument", "what it is"],
            positionals.map(({ name: word, summary: meaning, choices }) => [
              code(word),
              choices ? `${meaning}: ${choices.map(code).join(", ")}` : meaning,
            ]),
          ),
        ]),
    ...(own.length === 0 ? [] : [optionTable(own)]),
    ...(takesCommon ? ["It also has the [options of every command](#options-of-every-command)."] : []),
    `Examples:\n\n${examples.map(({ command: example, does }) => `- ${code(`harness ${example}`)}: ${does}`).join("\n")}`,
  ].join("\n\n");
}

const common = (): string =>
  [
    "## Options of every command",
    "All commands that run something have these options too. In a configuration file, they are at the top level.",
    optionTable(Object.entries(commonOptions)),
  ].join("\n\n");

function optionTable(options: readonly (readonly [string, OptionData])[]): string {
  return table(
    ["flag", "variable", "default", "what it does"],
    options.map(([key, option]) => [
      code(option.boolean ? flagText(key, option) : `${flagText(key, option)} ${option.argument ?? "VALUE"}`),
      listVariableNames(key, option)
        .map((name) => code(name))
        .join(", or else "),
      defaultOf(option),
      meaningOf(option),
    ]),
  );
}

function defaultOf({ default: preset, whenAbsent, boolean }: OptionData): string {
  if (boolean) return "";
  if (preset !== undefined) return code([preset].flat().join(","));
  return whenAbsent ?? "";
}

function meaningOf({ summary, repeatable, examples = [] }: OptionData): string {
  const notes = [
    ...(repeatable ? ["repeatable"] : []),
    ...(examples.length > 0 ? [`such as ${examples.map(code).join(" or ")}`] : []),
  ];
  return notes.length === 0 ? summary : `${summary} (${notes.join("; ")})`;
}
