import type { CommandFault, CommandPlace } from "../contracts/command-fault.ts";
import type { CommandTrait } from "../contracts/search-faults.ts";
import type { RandomStream } from "../core/random-stream.ts";

interface ReorderableCommand {
  at: CommandPlace;
  atMs?: number | undefined;
  traits?: readonly CommandTrait[] | undefined;
}

/**
 * When commands are delayed to reverse their order, they arrive this far apart, which is more than a few round trips.
 */
const GAP_MS = 10;
const LOOKS_AHEAD = 200;

/**
 * Picks conflicting commands from different processes at random, and returns delay faults that reverse their arrival
 * order. Each delay is one priority change in probabilistic concurrency testing (Burckhardt et al., 2010).
 * @param commands the fault-free run's commands, in order
 */
export function drawReorderingDelays(
  commands: readonly ReorderableCommand[],
  maxDelays: number,
  random: RandomStream,
): CommandFault[] {
  const first = random.whole(0, commands.length - 1);
  const chain = [commands[first]!];
  for (const command of commands.slice(first + 1, first + LOOKS_AHEAD)) {
    if (chain.length > maxDelays) break;
    const isOtherProcess = chain.every(({ at }) => at.process !== command.at.process);
    if (isOtherProcess && conflict(chain.at(-1)!, command) && random.float() < 2 / 3) chain.push(command);
  }
  const { atMs: lastMs = 0 } = chain.pop()!;
  return chain.map(({ at, atMs = 0 }, index) => ({
    at,
    name: "delay-request",
    ms: Math.ceil(lastMs - atMs) + GAP_MS * (chain.length - index),
  }));
}

/** Whether two commands conflict: they may access the same key, and at least one may write. */
function conflict(one: ReorderableCommand, other: ReorderableCommand): boolean {
  const [key, otherKey] = [readKey(one), readKey(other)];
  return (key === undefined || otherKey === undefined || key === otherKey) && (mayWrite(one) || mayWrite(other));
}

const mayWrite = ({ traits = [] }: ReorderableCommand): boolean =>
  traits.includes("write") || !traits.includes("redis");

/** The Redis key that a command accesses. Undefined if it could access anything, as a script or an HTTP request can. */
function readKey({ at, traits }: ReorderableCommand): string | undefined {
  const [name, key] = at.command.split(" ");
  return traits?.includes("redis") && name !== "EVAL" ? key : undefined;
}
