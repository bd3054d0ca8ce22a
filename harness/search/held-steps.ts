// Chooses the steps at which a search holds a worker while one ordinary event happens, such as the arrival of a job.
import type { CommandFault, OrdinaryEvent } from "../contracts/command-fault.ts";
import { groupByOccurrence, type SeenCommand, SHORT_FAULT_MS } from "./strategy.ts";

/** Commands that only set up a connection. Holding one is the same as holding the command after it. */
const HANDSHAKE = /^(AUTH|CLIENT|HELLO|INFO|PING|SELECT$|SELECT [\d*]+$|SCRIPT)/;
/** A process that sends nothing for this long is waiting for a timer or a notification. */
const WAITING_MS = 5;
/** How many commands of one kind are held. A polling loop sends the same command in many situations. */
const MAX_STEPS_OF_A_KIND = 3;

interface Step extends SeenCommand {
  /**
   * The command, with the one before it and the one after it. The next command shows what the worker made of the reply.
   */
  context: string;
  /** True if the process waits after this command, so that no later request marks the gap behind it. */
  isLast: boolean;
}

/**
 * Lists one hold for each event and step. Holding a request opens the gap between two commands. Holding the last reply
 * before a wait opens the gap in which a worker can miss a notification.
 * @param commands the commands of the control run, in order
 */
export function listHeldSteps(commands: readonly SeenCommand[], events: readonly OrdinaryEvent[]): CommandFault[] {
  const steps = listSteps(commands);
  return events.flatMap((meanwhile) => {
    const hold = (name: CommandFault["name"], chosen: readonly Step[]): CommandFault[] =>
      chosen.map(({ at }) => ({ name, at, ms: SHORT_FAULT_MS, meanwhile }));
    if (meanwhile !== "add-job") return hold("delay-request", sampleSteps(steps, 1));
    // Whether an added job collides with a step can depend on the time and on earlier jobs, so each request gets a
    // second try.
    const beforeWaits = steps.filter(({ isLast }) => isLast);
    return [...hold("delay-request", sampleSteps(steps, 2)), ...hold("delay-reply", sampleSteps(beforeWaits, 1))];
  });
}

function listSteps(commands: readonly SeenCommand[]): Step[] {
  const relevant = commands.filter(({ at, traits }) => !(traits?.includes("redis") && HANDSHAKE.test(at.command)));
  return [...Map.groupBy(relevant, ({ at }) => at.process).values()].flatMap((own) =>
    own.flatMap((command, index): Step | [] => {
      // A producer has no gap before its first commands, and does not wait for a notification after its last one.
      if (command.isOfProducer && command.atMs === own[0]!.atMs) return [];
      const next = own[index + 1];
      const isLast = !command.isOfProducer && (next === undefined || next.atMs! - command.atMs! > WAITING_MS);
      return { ...command, context: `${command.branch} before ${isLast ? "a wait" : next?.kind}`, isLast };
    }),
  );
}

/** Picks a few steps of each kind. Steps in a new context come first. */
function sampleSteps(steps: readonly Step[], maxPerContext: number): Step[] {
  const candidates = groupByOccurrence(steps, ({ context }) => context)
    .slice(0, maxPerContext)
    .flat();
  return groupByOccurrence(candidates, ({ kind }) => kind)
    .slice(0, MAX_STEPS_OF_A_KIND)
    .flat();
}
