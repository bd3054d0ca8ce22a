// The help of one command. Released help keeps each example, and each flag with its values, on one line, so that users
// can copy it and scripts can read it. yargs breaks both at half the terminal's width, even inside a word, as in
// the values of `--topology` and `--guarantee`.
import { formatHelpTable, type HelpTableRow, helpDescriptionColumn, wrapAtSpaces } from "../commands/terminal.ts";
import { flagText, type OptionMetadata, optionEnvVariableName } from "../core/config/option.ts";
import type { Command, Positional } from "./command.ts";

/** `isFull` shows every option and example, as `--help-all` does. */
export function formatHelp(command: Command, summary: string, width: number, isFull: boolean): string {
  const { name, positionals = [], note, options } = command;
  const examples = isFull ? command.examples : command.examples.slice(0, command.firstExampleCount);
  const firstOptions = isFull ? undefined : command.firstOptions;
  const sections = [
    { title: "Modes", rows: (command.modes ?? []).map(([mode, text]): HelpTableRow => [mode, text]) },
    { title: "Arguments", rows: positionals.map(positionalRow) },
    ...(firstOptions
      ? [
          {
            title: "Common options",
            rows: firstOptions.map((key) => optionRow(key, { ...options[key]!, examples: [] })),
          },
        ]
      : optionSections(command)),
  ];
  const column = helpDescriptionColumn(sections.flatMap(({ rows }) => rows));
  const lines = [
    ...wrapAtSpaces(`${summary}.`, width),
    ...(note === undefined ? [] : ["", ...wrapAtSpaces(note, width)]),
    "",
    `Usage: harness ${[name, ...positionals.map(positionalText)].join(" ")} [options]`,
    "",
    "Examples:",
    ...examples.flatMap(({ command: example, does }) => [`  harness ${example}`, `      ${does}`]),
    ...sections.flatMap(({ title, rows }) =>
      rows.length === 0 ? [] : ["", `${title}:`, ...formatHelpTable(rows, width, column)],
    ),
    ...(firstOptions ? ["", `\`harness ${name} --help-all\` shows all options.`] : configurationHint(command, width)),
  ];
  return `${lines.join("\n")}\n`;
}

function optionSections(command: Command): { title: string; rows: HelpTableRow[] }[] {
  const sections = new Map<string, HelpTableRow[]>();
  for (const [key, option] of Object.entries(command.options)) {
    sections.set(option.group, [...(sections.get(option.group) ?? []), optionRow(key, option)]);
  }
  return [...sections].map(([title, rows]) => ({ title, rows }));
}

const optionRow = (key: string, option: OptionMetadata): HelpTableRow => [optionText(key, option), explanation(option)];

const optionText = (key: string, option: OptionMetadata): string =>
  option.boolean ? flagText(key, option) : `${flagText(key, option)} ${option.argument ?? "VALUE"}`;

function explanation({
  summary,
  default: preset,
  whenAbsent,
  examples = [],
  repeatable,
  boolean,
  alias,
}: OptionMetadata): string {
  const notes: string[] = [];
  if (repeatable) notes.push("repeatable");
  if (!boolean && preset !== undefined)
    notes.push(`default: ${typeof preset === "string" ? preset : preset.join(",")}`);
  else if (whenAbsent !== undefined) notes.push(`default: ${whenAbsent}`);
  if (alias !== undefined) notes.push(`alias: --${alias}`);
  if (examples.length > 0) notes.push(`such as ${examples.join(" or ")}`);
  return notes.length === 0 ? summary : `${summary} (${notes.join("; ")})`;
}

const positionalRow = ({ name, summary, choices }: Positional): HelpTableRow => [
  name,
  choices ? `${summary}: ${choices.join(", ")}` : summary,
];

function positionalText({ name, required, many }: Positional): string {
  const text = many ? `${name}...` : name;
  return required ? text : `[${text}]`;
}

function configurationHint({ options }: Command, width: number): string[] {
  const [anyKey] = Object.keys(options);
  if (anyKey === undefined || !("config" in options)) return [];
  const text =
    `Every option can also be an environment variable (${optionEnvVariableName(anyKey)}) or a key in harness.config.ts. If it is set in several places, the flag ` +
    "takes precedence, then the variable, then the file. --print-config shows each value and where it comes from.";
  return ["", ...wrapAtSpaces(text, width)];
}
