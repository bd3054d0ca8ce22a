// Answers `harness --complete`, which the installed shell scripts of every release call. They expect bare words, but
// yargs appends descriptions depending on $SHELL, and does not wait for a command that is loaded on demand.
import { flagName, flagText } from "../core/config/option.ts";
import type { Command } from "./command.ts";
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
