import type { CommandDetail } from "../../contracts/history.ts";
import type { RoundIndex } from "../../history/round-index.ts";
import type { RedisUsage } from "../../results/lock-schema.ts";

/**
 * The Redis commands and CPU time that a lock used in a round, from Redis's counters or else from the command trace.
 * Undefined if neither was recorded.
 */
export function readRedisUsage(index: RoundIndex): RedisUsage | undefined {
  const { commands, cpuMs } = index.milestones.get("usage")?.detail ?? {};
  if (typeof commands === "number") return { commands, cpuMs: typeof cpuMs === "number" ? cpuMs : undefined };
  const traced = countCommands(index);
  return traced === 0 ? undefined : { commands: traced };
}

export const countCommands = (index: Pick<RoundIndex, "trace">): number =>
  tracedCommands(index).filter((command, at, all) => !isFurtherKey(command, all[at - 1])).length;

/** True if this trace entry repeats the previous command. The trace lists a multi-key command once per key. */
function isFurtherKey(command: CommandDetail, before: CommandDetail | undefined): boolean {
  if (before === undefined || before.physicalKey === command.physicalKey) return false;
  return before.command === command.command && before.args.join() === command.args.join();
}

/** A time since 1970 in seconds, ms or µs, in this century. */
const TIME_OF_DAY = /(?<![\da-f])(\d{10})(?:\d{3}){0,2}(?![\da-f])/gi;
const ONE_DAY_MS = 86_400_000;

/**
 * Whether a command of the lock carried a time of day, which may come from the clock of a worker. Undefined: there is
 * no trace.
 */
export function sendsWallClockTimestamp(rounds: readonly RoundIndex[]): boolean | undefined {
  const commands = rounds.flatMap(tracedCommands);
  if (commands.length === 0) return undefined;
  return commands.some(({ args, serverMs }) =>
    [...args.join(" ").matchAll(TIME_OF_DAY)].some(
      ([, seconds]) => Math.abs(Number(seconds) * 1e3 - serverMs) < ONE_DAY_MS,
    ),
  );
}

const tracedCommands = ({ trace }: Pick<RoundIndex, "trace">): CommandDetail[] =>
  trace.flatMap(({ detail }) =>
    detail?.kind === "command" && detail.client !== "fault" ? (detail as unknown as CommandDetail) : [],
  );
