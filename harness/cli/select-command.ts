import yargs, { type Argv } from "yargs";
import { didYouMean } from "../core/config/nearest.ts";
import { UsageError } from "../core/errors.ts";
import type { Command } from "./command.ts";
import { type CommandEntry, commandIndex } from "./commands/index.ts";

/** The commands that `harness --help` lists. Each row fits into 80 columns. */
const MAIN_COMMANDS: Readonly<Record<string, string>> = {
  scan: "What can be tested in this project, and with which command?",
  lock: "Does a Redis lock prevent duplicates, and what does it cost?",
  converge: "Do replicas (CRDTs, sync code) converge to the correct data?",
  compare: "Did a change break or slow down anything? Takes two reports",
  app: "Does your service or worker survive faults and races?",
  explore: "What breaks your own lock, or a simulation that you wrote?",
  replay: "Runs a finding again",
  init: "Writes examples, or a workflow for CI",
  doctor: "Checks this machine",
};

const createParser = (argv: readonly string[], width: number): Argv<{ help: boolean; "help-all": boolean }> =>
  yargs(argv)
    .scriptName("harness")
    .detectLocale(false)
    .wrap(width)
    .version(false)
    .help(false)
    // A command's own options are parsed once it is loaded. Until then, a value such as -1h must not count as -h.
    .parserConfiguration({ "unknown-options-as-args": true, "short-option-groups": false })
    .option("help", { alias: "h", type: "boolean", default: false, hidden: true })
    .option("help-all", { type: "boolean", default: false, hidden: true })
    .usage("Tests Redis locks, replicas, and services on Redis or PostgreSQL under faults.")
    .example("$0 lock", "starts its own Redis, and takes about a minute")
    .example("$0 lock --dry-run", "prints the plan, and starts nothing")
    .example("$0 app --help", "shows how to test your own program")
    .epilogue("`$0 COMMAND --help` explains a command.")
    .epilogue("`$0 --help-all` lists all commands, and `$0 --version` the version.")
    .epilogue("If Holdfast is installed in your project, the command is `npx $0`.");

/** Loads the command that the arguments name, or returns the help that they ask for. */
export async function selectCommand(argv: readonly string[], width: number): Promise<Command | string> {
  const parser = createParser(argv[0] === "help" ? argv.with(0, "--help") : argv, width);
  let selected: CommandEntry | undefined;
  for (const entry of commandIndex) {
    const description = argv.includes("--help-all") ? entry.summary : MAIN_COMMANDS[entry.name];
    parser.command({
      command: entry.name,
      describe: description ?? false,
      handler() {
        selected = entry;
      },
    });
  }
  const { _: words, help, "help-all": isFull } = parser.parseSync();
  if (words.length === 0) return `${await parser.getHelp()}\n`;
  if (!selected) throw unknownCommand(String(words[0]));
  const command = await selected.load();
  if (!help && !isFull) return command;
  const { formatHelp } = await import("./help.ts");
  return await formatHelp(command, selected.summary, width, isFull);
}

function unknownCommand(name: string): UsageError {
  const names = commandIndex.map((entry) => entry.name);
  const what = name.startsWith("-") ? `Put the command first, and ${name} after it.` : `There is no command "${name}".`;
  return new UsageError(`${what}${didYouMean(name, names)}`, { code: "UNKNOWN_COMMAND" });
}
