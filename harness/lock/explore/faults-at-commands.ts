import {
  COMMAND_FAULT_WINDOW_MS,
  type Fault,
  faultStartAt,
  majorityServerRange,
  nthCommand,
  type PROXY_FAULTS,
} from "./faults.ts";
import { JUST_OVER_TTL_MS, type Schedule } from "./schedule.ts";

/**
 * The first worker to acquire the lock in the `contentionSchedule`, and the Redis commands that it sends for that job.
 */
export interface FirstLockHolder {
  worker: number;
  commands: readonly { name: string; atMs: number }[];
  /** The longest TTL that the holder's commands set on any key, including a fencing counter. */
  longestTtlMs: number;
  /** True if an acquire was seen to take several steps, with different commands or different keys. */
  acquiresInSteps?: boolean | undefined;
  /**
   * The first worker that asks for the lock while it is held, and the commands that it sends before it gives up or
   * waits.
   */
  rival?: Pick<FirstLockHolder, "worker" | "commands"> | undefined;
}

/** Commands that are closer than this belong to one call of the lock. */
export const MAX_GAP_WITHIN_CALL_MS = 20;
/** How many repeats of a Redis command get a targeted fault. The release's commands always get one. */
const MAX_SAME_COMMANDS = 3;

interface NumberedCommand {
  command: string;
  atMs: number;
  /** The 1-based index among the holder's commands with the same name. */
  nth: number;
  /** The name of the holder's next Redis command. */
  next: string | undefined;
}

export const numberCommandOccurrences = ({ commands }: Pick<FirstLockHolder, "commands">): NumberedCommand[] =>
  commands
    .map(({ name, atMs }, index) => ({
      command: name,
      atMs,
      nth: commands.slice(0, index + 1).filter((one) => one.name === name).length,
      next: commands[index + 1]?.name,
    }))
    .filter(({ nth, atMs }) => nth <= MAX_SAME_COMMANDS || commands.at(-1)!.atMs - atMs < MAX_GAP_WITHIN_CALL_MS);

/** Generates a schedule for each kind of fault at each of the holder's Redis commands. */
export function withFaultsAtCommands(holder: FirstLockHolder, schedule: Schedule, nodes: number): Schedule[] {
  // Target the release first. Nearly every lock fails on a delayed acquire, so such a failure is less informative.
  const places = numberCommandOccurrences(holder).reverse();
  const faults = [
    ...places.flatMap((place) => Object.values(faultsAtCommand(place, holder)).flat()),
    ...places.flatMap((place) => Object.values(faultsAtCall(place, holder, nodes)).flat()),
  ];
  const different = [...new Map(faults.map((fault) => [JSON.stringify(fault), fault])).values()];
  return different.map((fault) => {
    const fromMs = "command" in fault ? fault.command.fromMs : 0;
    return { ...schedule, ...(fromMs > 0 && { roundMs: fromMs + COMMAND_FAULT_WINDOW_MS }), faults: [fault] };
  });
}

// Each fault lasts slightly longer than the lock's TTL. All can be written in the fault language, so that a schedule
// also runs on real processes and in a generated test.

const forMs = JUST_OVER_TTL_MS;

function faultsAtCommand(
  { command, nth, next, atMs }: NumberedCommand,
  { worker, commands }: FirstLockHolder,
): Record<string, Fault[]> {
  // A delay ends when its fault does, so a fault for a command late in the round must start shortly before that
  // command.
  const fromMs = atMs + forMs < COMMAND_FAULT_WINDOW_MS ? 0 : atMs - MAX_GAP_WITHIN_CALL_MS;
  const missed = commands.filter((one) => one.name === command && one.atMs < fromMs).length;
  const inProxy = (...names: (typeof PROXY_FAULTS)[number][]): Fault[] =>
    names.map((name) => ({ name, worker, forMs, command: nthCommand(nth - missed, command, fromMs) }));
  const when = { command, nth, next };
  const beforeNext = (...faults: Fault[]) => (next === undefined ? [] : faults);
  const clockStep = (stepMs: number): Fault => ({ name: "worker-clock", worker, stepMs, when });
  return {
    "worker-stop": beforeNext({ name: "worker-stop", worker, forMs, when }),
    "worker-kill": beforeNext({ name: "worker-kill", worker, when }),
    "delay-reply": inProxy("delay-reply"),
    "delay-request": inProxy("delay-request"),
    // A reset and an error reply both keep the command from Redis. Use the error, which the lock must handle: after a
    // reset, its client just resends.
    reset: inProxy("error-reply"),
    "lose-reply": inProxy("lose-reply", "reset-after-apply"),
    "worker-clock": beforeNext(clockStep(forMs), clockStep(-forMs)),
  };
}

/**
 * Faults that are timed just before or after a lock call. They cannot trigger on a command, because rivals' commands
 * would count too.
 */
function faultsAtCall(
  { atMs, next }: NumberedCommand,
  { worker, commands }: FirstLockHolder,
  nodes: number,
): Record<string, Fault[]> {
  const callMs = commands.find((one) => atMs - one.atMs < MAX_GAP_WITHIN_CALL_MS)!.atMs;
  const [before, after] = [
    faultStartAt(Math.max(0, callMs - MAX_GAP_WITHIN_CALL_MS)),
    faultStartAt(callMs + MAX_GAP_WITHIN_CALL_MS),
  ];
  const servers = majorityServerRange(nodes);
  const ofRedis = nodes > 1 && { servers };
  return {
    "worker-terminate": next === undefined ? [] : [{ name: "worker-terminate", worker, when: after }],
    partition: [{ name: "partition", worker, servers, forMs, when: before }],
    "redis-kill": [{ name: "redis-kill", forMs, when: before, ...ofRedis }],
    "redis-restart": [{ name: "redis-restart", keepsKeys: true, when: after, ...ofRedis }],
    "redis-failover": nodes > 1 ? [] : [{ name: "redis-failover", lagMs: 2 * MAX_GAP_WITHIN_CALL_MS, when: before }],
  };
}
