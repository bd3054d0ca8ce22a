import { columnOf, type Row, table, wrap } from "../commands/terminal.ts";
import { flagName, flagText, type OptionData, variableName } from "../core/config/option.ts";
import type { Command, Positional } from "./command.ts";
import { commandIndex } from "./commands/index.ts";

/** The commands of a first week. Each row fits into 80 columns. */
const FIRST_COMMANDS: readonly Row[] = [
  ["lock", "Does a Redis lock prevent duplicates, and what does it cost?"],
  ["converge", "Do replicas converge to the same, correct data? (CRDTs, Yjs, sync code)"],
  ["compare", "Did a change break or slow down anything? Takes two reports"],
  ["app", "Does your service, worker or cron job survive faults and race conditions?"],
  ["explore", "What breaks your own lock, or a simulation that you wrote?"],
  ["replay", "Runs a finding again"],
  ["init", "Writes examples, or a workflow for CI"],
  ["doctor", "Checks this machine"],
];

const FIRST_TRIES: readonly Row[] = [
  ["harness lock", "starts its own Redis, and takes about a minute"],
  ["harness lock --dry-run", "prints the plan, and starts nothing"],
  ["harness app --help", "shows how to test your own program"],
];

/** The text of `harness` and `harness --help`. `isFull` lists every command. */
export function formatStartPage(width: number, isFull: boolean): string {
  const groups = ["Run", "Look", "Set up"].map((title) => ({
    title,
    rows: commandIndex.filter(({ group }) => group === title).map(({ name, summary }): Row => [name, summary]),
  }));
  const sections = [
    ...(isFull ? groups : [{ title: "Commands", rows: FIRST_COMMANDS }]),
    { title: "Try", rows: FIRST_TRIES },
  ];
  const lines = [
    "Tests Redis locks, replicas, and services on Redis or PostgreSQL under faults.",
    ...sections.flatMap(({ title, rows }) => ["", `${title}:`, ...table(rows, width, columnOf(rows))]),
    "",
    "`harness COMMAND --help` explains a command.",
    isFull ? "`harness --version` shows the version." : "`harness --help-all` lists all commands.",
    "If Holdfast is installed in your project, the command is `npx harness`.",
  ];
  return `${lines.join("\n")}\n`;
}

/** The help of one command. `isFull` shows all options, also of a command that names its first ones. */
export function formatHelp(command: Command, summary: string, width: number, isFull: boolean): string {
  const { name, positionals = [], examples, note, options } = command;
  const firstOptions = isFull ? undefined : command.firstOptions;
  const sections = [
    { title: "Modes", rows: (command.modes ?? []).map(([mode, text]): Row => [mode, text]) },
    { title: "Arguments", rows: positionals.map(positionalRow) },
    ...(firstOptions
      ? [{ title: "Common options", rows: firstOptions.map((key) => optionRow(key, options[key]!)) }]
      : optionSections(command)),
  ];
  const column = columnOf(sections.flatMap(({ rows }) => rows));
  const lines = [
    ...wrap(`${summary}.`, width),
    ...(note === undefined ? [] : ["", ...wrap(note, width)]),
    "",
    `Usage: harness ${[name, ...positionals.map(positionalText)].join(" ")} [options]`,
    "",
    "Examples:",
    ...examples.flatMap(({ command: example, does }) => [`  harness ${example}`, `      ${does}`]),
    ...sections.flatMap(({ title, rows }) =>
      rows.length === 0 ? [] : ["", `${title}:`, ...table(rows, width, column)],
    ),
    ...(firstOptions ? ["", `\`harness ${name} --help-all\` shows all options.`] : configurationHint(command, width)),
  ];
  return `${lines.join("\n")}\n`;
}

function optionSections(command: Command): { title: string; rows: Row[] }[] {
  const sections = new Map<string, Row[]>();
  for (const [key, option] of Object.entries(command.options)) {
    sections.set(option.group, [...(sections.get(option.group) ?? []), optionRow(key, option)]);
  }
  return [...sections].map(([title, rows]) => ({ title, rows }));
}

const optionRow = (key: string, option: OptionData): Row => [optionText(key, option), explanation(option)];

const optionText = (key: string, option: OptionData): string =>
  option.boolean ? flagText(key, option) : `${flagText(key, option)} ${option.argument ?? "VALUE"}`;

function explanation({ summary, default: preset, whenAbsent, examples = [], repeatable, boolean }: OptionData): string {
  const notes: string[] = [];
  if (repeatable) notes.push("repeatable");
  if (!boolean && preset !== undefined)
    notes.push(`default: ${typeof preset === "string" ? preset : preset.join(",")}`);
  else if (whenAbsent !== undefined) notes.push(`default: ${whenAbsent}`);
  if (examples.length > 0) notes.push(`such as ${examples.join(" or ")}`);
  return notes.length === 0 ? summary : `${summary} (${notes.join("; ")})`;
}

const positionalRow = ({ name, summary, choices }: Positional): Row => [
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
    `Every option can also be an environment variable (${variableName(anyKey)}) or a key in harness.config.ts. If it is set in several places, the flag ` +
    "takes precedence, then the variable, then the file. --print-config shows each value and where it comes from.";
  return ["", ...wrap(text, width)];
}

/** The possible names for the value of an option. A registry is loaded only if its names are needed. */
const names: Readonly<Record<string, () => Promise<readonly { name: string }[]>>> = {
  lock: async () => (await import("../../workloads/locks/registry.ts")).lockRegistry,
  job: async () => (await import("../../workloads/jobs.ts")).jobRegistry,
  queue: async () => (await import("../../workloads/queues/registry.ts")).queueRegistry,
  scenario: async () => (await import("../../workloads/matrix-cases/registry.ts")).scenarioRegistry,
  crdt: async () => (await import("../../workloads/crdts/registry.ts")).crdtRegistry,
  reporter: async () => (await import("../../reports/registry.ts")).builtInReporters,
  faults: async () => (await import("../faults/profiles.ts")).faultProfiles,
};

/**
 * What can come next on a command line.
 * @param words the complete words after `harness`
 * @param current the beginning of the next word
 */
export async function complete(words: readonly string[], current: string): Promise<string[]> {
  const all = await candidates(words, current);
  return all.filter((candidate) => candidate.startsWith(current));
}

async function candidates(words: readonly string[], current: string): Promise<string[]> {
  const [name, ...rest] = words;
  if (name === undefined) return [...commandIndex.map((entry) => entry.name), "--help", "--help-all", "--version"];
  const command = await commandIndex.find((entry) => entry.name === name)?.load();
  if (!command) return name === "help" ? commandIndex.map((entry) => entry.name) : [];
  const values = await valuesOf(command, rest.at(-1));
  if (values) return values;
  if (current.startsWith("-"))
    return [...Object.entries(command.options).map(([key, data]) => flagText(key, data)), "--help", "--help-all"];
  const place = rest.filter((word) => !word.startsWith("-")).length;
  const positional = command.positionals?.[Math.min(place, command.positionals.length - 1)];
  return [...(positional?.choices ?? [])];
}

/** The possible values, if the last word is an option that needs a value. */
async function valuesOf(command: Command, last: string | undefined): Promise<string[] | undefined> {
  const found = Object.entries(command.options).find(([key, { boolean }]) => !boolean && `--${flagName(key)}` === last);
  if (!found) return undefined;
  const [key, { choices }] = found;
  return [...(choices ?? (await names[key]?.())?.map(({ name }) => name) ?? [])];
}
