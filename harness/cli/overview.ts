// The text of `harness --help`. It imports no library, because loading one takes longer than all the rest.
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

export const HELP_FLAGS: readonly string[] = ["--help", "-h"];

export const asksForOverview = (argv: readonly string[]): boolean =>
  argv.every((word) => word === "help" || HELP_FLAGS.includes(word));

/** @param describe returns the text of a command that starts in the given column, or undefined to omit the command */
export function formatOverview(
  describe: (entry: CommandEntry, column: number) => string | undefined = ({ name }) => MAIN_COMMANDS[name],
): string {
  const listed = commandIndex.filter((entry) => describe(entry, 0) !== undefined);
  const column = "  harness   ".length + Math.max(...listed.map(({ name }) => name.length));
  const rows = listed.map(
    (entry) =>
      `  harness ${entry.name}`.padEnd(column) + describe(entry, column)!.replaceAll("\n", `\n${" ".repeat(column)}`),
  );
  return `Tests Redis locks, replicas, and services on Redis or PostgreSQL under faults.

Commands:
${rows.join("\n")}

Examples:
  harness lock            starts its own Redis, and takes about a minute
  harness lock --dry-run  prints the plan, and starts nothing
  harness app --help      shows how to test your own program

\`harness COMMAND --help\` explains a command.
\`harness --help-all\` lists all commands, and \`harness --version\` the version.
If Holdfast is installed in your project, the command is \`npx harness\`.
`;
}
