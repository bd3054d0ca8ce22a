// With yargs, this page took five times the CPU time of bare Node instead of two. The start-up benchmark allows four.
import { columnOf, type Row, table } from "../commands/terminal.ts";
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
