// Describes the commands to yargs, which answers the shell's completion script.
import yargs from "yargs";
import { flagText } from "../core/config/option.ts";
import { commandIndex } from "./commands/index.ts";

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
 * Lists what can come next on a command line.
 * @param words the words after `harness`. The last one is incomplete, and may be empty.
 */
export async function complete(words: readonly string[]): Promise<string[]> {
  const parser = yargs().help(false).version(false);
  const command = words.length > 1 && (await commandIndex.find(({ name }) => name === words[0])?.load());
  if (!command) {
    for (const { name, summary } of commandIndex) parser.command(name, summary);
    return [...(await parser.getCompletion(words))];
  }
  const previous = words.at(-2);
  for (const [key, option] of Object.entries(command.options)) {
    const flag = flagText(key, option);
    const choices = option.choices ?? (flag === previous ? await names[key]?.() : undefined)?.map(({ name }) => name);
    // Without suggestions, the shell completes file names.
    if (flag === previous && !option.boolean && !choices) return [];
    parser.option(flag.slice("--".length), { describe: option.summary, ...(choices && { choices }) });
  }
  const wantsOption = words.at(-1)!.startsWith("-");
  // The shell selects by the prefix. Given `--no-`, yargs would offer only negations of its own.
  const found = await parser.getCompletion(words.slice(1).with(-1, wantsOption ? "--" : words.at(-1)!));
  const suggested = found.filter((word) => wantsOption || !word.startsWith("-"));
  return suggested.length > 0 ? suggested : [...(command.positionals?.[0]?.choices ?? [])];
}
