import wrapAnsi from "wrap-ansi";
import { didYouMean } from "../core/config/nearest.ts";
import { UsageError } from "../core/errors.ts";
import type { Command } from "./command.ts";
import { commandIndex } from "./commands/index.ts";
import { formatOverview, HELP_FLAGS } from "./overview.ts";

const FULL_HELP_FLAG = "--help-all";

/** Loads the command that the arguments name, or returns the help that they ask for. */
export async function selectCommand(argv: readonly string[], width: number): Promise<Command | string> {
  const typed = argv[0] === "help" ? argv.with(0, "--help") : argv;
  // The words after `--` are the user's own command.
  const words = typed.includes("--") ? typed.slice(0, typed.indexOf("--")) : typed;
  const isFull = words.includes(FULL_HELP_FLAG);
  const others = words.filter((word) => word !== FULL_HELP_FLAG && !HELP_FLAGS.includes(word));
  const [name] = others;
  if (name === undefined)
    return isFull ? formatOverview(({ summary }, column) => wrapAnsi(summary, width - column)) : formatOverview();
  const selected = commandIndex.find((entry) => entry.name === name);
  if (!selected) throw unknownCommand(name);
  const command = await selected.load();
  if (others.length === words.length) return command;
  const { formatHelp } = await import("./help.ts");
  return await formatHelp(command, selected.summary, width, isFull);
}

function unknownCommand(name: string): UsageError {
  const names = commandIndex.map((entry) => entry.name);
  const what = name.startsWith("-") ? `Put the command first, and ${name} after it.` : `There is no command "${name}".`;
  return new UsageError(`${what}${didYouMean(name, names)}`, { code: "UNKNOWN_COMMAND" });
}
