// Chooses the steps at which a search holds a worker while one ordinary event happens, such as the arrival of a job.
import type { CommandFault, OrdinaryEvent } from "../contracts/command-fault.ts";
import { groupBy } from "../core/collections.ts";
import { groupByOccurrence, type SeenCommand, SHORT_FAULT_MS } from "./strategy.ts";

/** Commands that only set up a connection. Holding one is the same as holding the command after it. */
const HANDSHAKE = /^(AUTH|CLIENT|HELLO|INFO|PING|SELECT$|SELECT [\d*]+$|SCRIPT)/;
/** A process that sends nothing for this long is waiting for a timer or a notification. */
const WAITING_MS = 5;
/** How many commands of one kind are held. A polling loop sends the same command in many situations. */
const MAX_STEPS_OF_A_KIND = { "add-job": 3, "start-worker": 2 } as const satisfies Record<OrdinaryEvent, number>;

interface Step extends SeenCommand {
  /** The command, with the one before it and the one after it. The next command shows what the worker made of the reply. */
  context: string;
  /** True if the process waits after this command, so that no later request marks the gap behind it. */
  isLast: boolean;
}

/**
 * Lists one hold for each event and step. Holding a request opens the gap between two commands. Holding the last reply before a wait
 * opens the gap in which a worker can miss a notification.
 * @param commands the commands of the control run, in order
 */
export function listHeldSteps(commands: readonly SeenCommand[], events: readonly OrdinaryEvent[]): CommandFault[] {
  const steps = listSteps(commands);
  return events.flatMap((meanwhile) => {
    const hold = (name: CommandFault["name"], chosen: readonly Step[]): CommandFault[] =>
      chosen.map(({ at }) => ({ name, at, ms: SHORT_FAULT_MS, meanwhile }));
    const beforeWaits = meanwhile === "add-job" ? steps.filter(({ isLast }) => isLast) : [];
    return [
      ...hold("delay-request", sampleSteps(steps, MAX_STEPS_OF_A_KIND[meanwhile])),
      ...hold("delay-reply", sampleSteps(beforeWaits, MAX_STEPS_OF_A_KIND[meanwhile])),
    ];
  });
}

function listSteps(commands: readonly SeenCommand[]): Step[] {
  const relevant = commands.filter(({ at, traits }) => !(traits?.includes("redis") && HANDSHAKE.test(at.command)));
  return [...groupBy(relevant, ({ at }) => at.process).values()].flatMap((own) =>
    own.map((command, index): Step => {
      const next = own[index + 1];
      const isLast = next === undefined || next.atMs! - command.atMs! > WAITING_MS;
      return { ...command, context: `${command.branch} before ${isLast ? "a wait" : next.kind}`, isLast };
    }),
  );
}

/** Picks up to `count` steps of each kind. Steps in a new context come first, and no context is picked more than twice. */
function sampleSteps(steps: readonly Step[], count: number): Step[] {
  const [first = [], second = []] = groupByOccurrence(steps, ({ context }) => context);
  return groupByOccurrence([...first, ...second], ({ kind }) => kind)
    .slice(0, count)
    .flat();
}
