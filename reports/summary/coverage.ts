// Describes a simulation search's coverage, so that a reader can judge what a pass is worth.
import { COMMAND_FAULTS, SEARCH_FAULTS } from "../../harness/contracts/search-faults.ts";
import type { SimulationResult } from "../../harness/results/simulation-schema.ts";
import type { ReportSection } from "../document.ts";
import { escapeAndTruncate, formatNumber, joinWithAnd, plural } from "../format.ts";

/** Builds the report section on the search's coverage. The terminal omits it, to keep the output short. */
export const coverageSection = (sentences: readonly string[]): ReportSection => ({
  id: "covered",
  title: "What the search tried",
  notInTerminal: true,
  blocks: sentences.length > 0 ? [{ list: sentences }] : [],
});

export function describeCoverage(result: SimulationResult): string[] {
  return [describeFaultsPerSchedule(result), describeCommands(result)].filter((sentence) => sentence !== undefined);
}

/**
 * A caveat for a passing search that did not try every fault at every kind of command, or never combined faults. The
 * terminal shows it too.
 */
export function describeShallowSearch({
  schedulesByFaults = [],
  covered,
  shard,
}: SimulationResult): string | undefined {
  // Skip the low-coverage warning for a shard, which by design runs only some of the single-fault schedules.
  if (covered && !shard && covered.kindsCovered < covered.kinds) {
    const share = `${formatNumber(covered.kindsCovered)} of ${plural(covered.kinds, "kind")} of command`;
    return `Coverage is low: the search tried every fault at only ${share}. Increase --schedules.`;
  }
  const [, one = 0, ...deeper] = schedulesByFaults;
  if (one === 0 || deeper.some((count) => count > 0)) return undefined;
  return "No schedule had more than one fault.";
}

/** Counts the schedules by their number of faults, including depths that the search never reached. */
export function describeFaultsPerSchedule({ schedulesByFaults = [] }: SimulationResult): string | undefined {
  if (schedulesByFaults.length < 2) return undefined;
  const [none = 0, one = 0, two = 0, three = 0, ...deeper] = schedulesByFaults;
  const more = deeper.reduce((all, count) => all + count, 0);
  const counts = [
    `${plural(one, "schedule")} had one fault`,
    `${formatNumber(two)} had two`,
    `${formatNumber(three)} had three`,
  ];
  if (more > 0) counts.push(`${formatNumber(more)} had more`);
  // Every search has one fault-free schedule, so report the count only if there were more, with other start times or
  // seeds.
  if (none > 1) counts.push(`${formatNumber(none)} had none`);
  return `${joinWithAnd(counts)}.`;
}

function describeCommands({ covered, isApp, shards }: SimulationResult): string | undefined {
  if (!covered || covered.kindsCovered === 0) return undefined;
  const { faults, variants, commands, commandsCovered, kinds, kindsCovered, branches } = covered;
  const ofKinds =
    kindsCovered === kinds
      ? "covered every kind of command"
      : `did not finish ${plural(kinds - kindsCovered, "kind")} of command`;
  const some = commandsCovered === 1 ? "one of them" : `each of ${plural(commandsCovered, "command")}`;
  const isAimed = COMMAND_FAULTS.some((name) => faults?.includes(name) && SEARCH_FAULTS[name].needs);
  const all = commands === 1 ? "it" : "each of them";
  return [
    `Without faults, the processes send ${plural(commands, "command")} ${isApp ? "while they work" : "during sim.run"}.`,
    `The search tried ${isAimed ? "up to " : ""}${plural(variants, "fault")} at ${commandsCovered === commands ? all : `${some}, and ${ofKinds}`}.`,
    `${shards ? "The shard that got furthest" : "It"} reached ${plural(branches, "different pair")} of successive commands.`,
    ...(faults ? [`The kinds of faults: ${faults.map((name) => escapeAndTruncate(name, 40)).join(", ")}.`] : []),
  ].join(" ");
}
