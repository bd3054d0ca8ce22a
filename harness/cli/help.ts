// Describes one command to yargs, which lays out its help.
import yargs, { type Options } from "yargs";
import { flagText, type OptionMetadata, optionEnvVariableName } from "../core/config/option.ts";
import { type Command, formatUsage } from "./command.ts";

/** `isFull` shows every option and example, as `--help-all` does. */
export async function formatHelp(command: Command, summary: string, width: number, isFull: boolean): Promise<string> {
  const { name, note, modes = [], positionals = [], options } = command;
  const firstOptions = isFull ? undefined : command.firstOptions;
  const parser = yargs()
    .scriptName("")
    .locale("en")
    .help(false)
    .version(false)
    .wrap(width)
    .updateStrings({ "Commands:": "Modes:", "Positionals:": "Arguments:" })
    .usage([`${summary}.`, note ?? [], `Usage: harness ${formatUsage(command)} [options]`].flat().join("\n\n"));
  // yargs would drop the spaces between the words of a command's name.
  for (const [mode, text] of modes) parser.command(mode.replaceAll(" ", "\u00a0"), text);
  for (const { name: word, summary: describe, choices } of positionals)
    parser.option(word, { describe, group: "Arguments:", ...(choices && { choices }) });
  for (const key of firstOptions ?? Object.keys(options)) {
    const option = options[key]!;
    const placeholder = option.boolean || option.choices ? "" : ` ${option.argument}`;
    parser.option(
      flagText(key, option).slice("--".length) + placeholder,
      describeOption(firstOptions ? { ...option, group: "Common options", examples: [] } : option),
    );
  }
  if (firstOptions) parser.epilogue(`\`harness ${name} --help-all\` shows all options.`);
  else if ("config" in options)
    parser.epilogue(
      `Every option can also be an environment variable (${optionEnvVariableName(Object.keys(options)[0]!)}) or a key in harness.config.ts. ` +
        "A flag overrides a variable, which overrides the file. --print-config shows each value and where it comes from.",
    );
  // yargs wraps its own examples, and a command that spans lines cannot be copied.
  const examples = command.examples
    .slice(0, isFull ? undefined : command.firstExampleCount)
    .map(({ command: example, does }) => `  harness ${example}\n      ${does}\n`);
  return `${(await parser.getHelp()).replaceAll("\u00a0", " ")}\n\nExamples:\n${examples.join("")}`;
}

function describeOption(option: OptionMetadata): Options {
  const { summary, group, choices, repeatable, alias, examples = [] } = option;
  const preset = option.boolean || option.default === undefined ? option.whenAbsent : [option.default].flat().join();
  const notes = [
    repeatable && "repeatable",
    preset && `default: ${preset}`,
    alias && `alias: --${alias}`,
    examples.length > 0 && `such as ${examples.join(" or ")}`,
  ].filter(Boolean);
  const describe = notes.length === 0 ? summary : `${summary} (${notes.join("; ")})`;
  return { describe, group: `${group}:`, ...(choices && { choices }) };
}
