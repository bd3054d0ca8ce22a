import type { ScenarioLock } from "../../contracts/scenario.ts";
import type { RandomStream } from "../../core/random-stream.ts";
import { type ScheduledFault, secondsOfMs } from "./schedule.ts";

// The faults of a search. Each is written twice: in the plan language, and as a sentence for the report.

/** What the faults of one schedule are drawn with. */
interface FaultDraw {
  random: RandomStream;
  worker: number;
  /** How long the fault lasts, ms. Some lengths are shorter than the lease, and some are longer. */
  forMs: number;
  when: ScheduledFault;
  /** One of the commands of a worker. */
  command: ScheduledFault;
}

/** A moment, as the first part of a fault. */
export const after = (atMs: number): ScheduledFault => ({
  plan: `at=${atMs}ms`,
  told: atMs === 0 ? "At the start" : `After ${secondsOfMs(atMs)}`,
});

/** The moment in the plan of a fault that waits for an event. */
const EVENT = /on=[^,]+, nth=\d+(, after=\d+ms)?/;

/** The same fault from the start, when it meets the same jobs in every run. Undefined: the fault waits for no event. */
export function atTheStart({ plan, told }: ScheduledFault): ScheduledFault | undefined {
  if (!EVENT.test(plan)) return undefined;
  return { plan: plan.replace(EVENT, after(0).plan), told: told.replace(/^[^,]+/, after(0).told) };
}

type DrawFault = (draw: FaultDraw) => ScheduledFault;

/** A worker that reaches only some of the servers: the first ones, or the last ones. */
const cutOffFrom =
  (nodes: number): DrawFault =>
  ({ random, worker, forMs, when }) => {
    const count = random.whole(1, nodes - 1);
    const [from, to] = random.pick([
      [1, count],
      [nodes - count + 1, nodes],
    ] as const);
    return cutOff({ worker, from, to, forMs, when });
  };

export function cutOff({
  worker,
  from,
  to,
  forMs,
  when,
}: Pick<FaultDraw, "worker" | "forMs" | "when"> & Servers): ScheduledFault {
  return {
    plan: `partition(${when.plan}, a=client:${worker}, b=node:${from}..${to}, for=${forMs}ms)`,
    told: `${when.told}, worker ${worker} did not reach ${namesOf({ from, to })} for ${secondsOfMs(forMs)}.`,
  };
}

export const deathOf = ({ worker, when }: Pick<FaultDraw, "worker" | "when">): ScheduledFault => ({
  plan: `worker-kill(${when.plan}, target=worker:${worker})`,
  told: `${when.told}, worker ${worker} died.`,
});

/** One late reply does not delay a lock that needs only a majority of its servers. */
export const slowReplies = ({ worker, forMs, when }: Pick<FaultDraw, "worker" | "forMs" | "when">): ScheduledFault => ({
  plan: `latency(${when.plan}, target=client:${worker}, base=${forMs}ms, for=${forMs}ms)`,
  told: `${when.told}, all replies to worker ${worker} began to come ${secondsOfMs(forMs)} late.`,
});

export const silentServers = ({ from, to }: Servers, forMs: number): ScheduledFault => ({
  plan: `redis-pause(at=0ms, target=node:${from}..${to}, for=${forMs}ms)`,
  told: `At the start, ${namesOf({ from, to })} stood still for ${secondsOfMs(forMs)}.`,
});

/** The numbers of the first and the last of some servers. */
interface Servers {
  from: number;
  to: number;
}

const namesOf = ({ from, to }: Servers) =>
  from === to ? `server ${from}` : `servers ${from} ${to - from === 1 ? "and" : "to"} ${to}`;

export const clockStep = (worker: number, step: string, when: ScheduledFault): ScheduledFault => ({
  plan: `worker-clock(${when.plan}, target=worker:${worker}, step=${step})`,
  told: `${when.told}, the clock of worker ${worker} stepped by ${step}.`,
});

export const stopOf = ({ worker, forMs, when }: Pick<FaultDraw, "worker" | "forMs" | "when">): ScheduledFault => ({
  plan: `worker-stop(${when.plan}, target=worker:${worker}, for=${forMs}ms)`,
  told: `${when.told}, worker ${worker} stood still for ${secondsOfMs(forMs)}.`,
});

const redis =
  (name: string, told: string) =>
  ({ forMs, when }: Pick<FaultDraw, "forMs" | "when">): ScheduledFault => ({
    plan: `${name}(${when.plan}, for=${forMs}ms)`,
    told: `${when.told}, Redis ${told} for ${secondsOfMs(forMs)}.`,
  });

export const redisPause = redis("redis-pause", "stood still");
export const refusedWrites = redis("redis-oom", "refused to write");

type DrawCommandFault = (draw: Pick<FaultDraw, "worker" | "forMs" | "command">) => ScheduledFault;

const command =
  (name: string, told: (forMs: number) => string, parameter: (forMs: number) => string): DrawCommandFault =>
  ({ worker, forMs, command }) => ({
    plan: `${name}(${command.plan}, target=client:${worker}${parameter(forMs)}, for=3s)`,
    told: `Worker ${worker} sent ${command.told}, and ${told(forMs)}.`,
  });

export const lateReply = command(
  "delay-reply",
  (forMs) => `got the reply ${secondsOfMs(forMs)} late`,
  (forMs) => `, base=${forMs}ms`,
);

export const lateRequest = command(
  "delay-request",
  (forMs) => `it reached Redis ${secondsOfMs(forMs)} late`,
  (forMs) => `, delay=${forMs}ms`,
);

export const errorReply = command(
  "error-reply",
  () => "got an error in place of the reply",
  () => "",
);

/** What can go wrong with one command. */
export const commandFaults: readonly DrawCommandFault[] = [lateReply, lateRequest, errorReply];

/**
 * Each schedule uses only some of these kinds. One kind of fault may hide a defect, and so some schedules run without
 * it.
 */
const usualFaults: readonly DrawFault[] = [
  stopOf,
  deathOf,
  ...commandFaults,
  redisPause,
  refusedWrites,
  ({ when }) => ({ plan: `redis-script-flush(${when.plan})`, told: `${when.told}, Redis forgot its scripts.` }),
  ({ random, worker, when }) => clockStep(worker, random.pick(["-60s", "-600ms", "+600ms", "+1500ms", "+60s"]), when),
];

export const faultKindsOf = ({ capabilities: { nodes } }: ScenarioLock): readonly DrawFault[] =>
  nodes > 1 ? [...usualFaults, cutOffFrom(nodes), slowReplies] : usualFaults;

/** Commands by which most locks acquire, look, release and renew. `EVAL` stands for scripts sent by their hash, too. */
const USUAL_COMMANDS = ["SET|SETNX|EVAL", "GET|EVAL", "DEL|UNLINK|EVAL", "PEXPIRE|EXPIRE|SET|EVAL"];

/** Leaves out the names that the lock never sent, because they would confuse the reader of a step. All stay if it sent none of them. */
const onlySent = (names: string, sent: readonly string[]): string =>
  names
    .split("|")
    .filter((name) => sent.includes(name))
    .join("|") || names;

export const ORDINALS = ["first", "second", "third", "fourth"];

/** One command of a worker, as a part of a fault. @param names such as `SET|EVAL` */
export const commandAfter = (atMs: number, nth: number, names: string): ScheduledFault => ({
  plan: `at=${atMs}ms, nth=${nth}, command='${names}'`,
  told: `its ${ORDINALS[nth - 1]} ${names.replace(/\|(\w+)$/, " or $1").replaceAll("|", ", ")}${atMs === 0 ? "" : ` after ${secondsOfMs(atMs)}`}`,
});

interface ToDraw {
  workers: number;
  kinds: readonly DrawFault[];
  commands: readonly string[];
}

export function drawFault(random: RandomStream, { workers, kinds, commands }: ToDraw): ScheduledFault {
  const nth = random.whole(1, ORDINALS.length);
  // Jobs come at multiples of 100 ms. If a fault began at the same moment, chance would decide on real processes which comes first.
  const atMs = Math.max(0, random.whole(0, 15) * 100 - 30);
  const isKnown = commands.length > 0 && random.float() < 0.5;
  const names = isKnown ? random.pick(commands) : onlySent(random.pick(USUAL_COMMANDS), commands);
  const ordinal = ORDINALS[nth - 1]!;
  const kind = random.pick(kinds);
  const isOfWorker = kind === stopOf || kind === deathOf;
  return kind({
    random,
    worker: random.whole(1, workers),
    forMs: random.pick([200, 700, 1_300, 1_700, 2_400]),
    when: drawMoment(random, { nth, atMs, ordinal, isOfWorker, command: isKnown ? names : undefined }),
    command: commandAfter(atMs, nth, names),
  });
}

interface Nth {
  nth: number;
  ordinal: string;
  atMs: number;
  /** True: the worker stops itself at an event, so the fault can come at that very moment. */
  isOfWorker: boolean;
  command: string | undefined;
}

function drawMoment(random: RandomStream, { nth, atMs, ordinal, isOfWorker, command }: Nth): ScheduledFault {
  if (command !== undefined && random.float() < 0.5)
    return { plan: `on=command(${command}), nth=${nth}`, told: `At the ${ordinal} ${command}` };
  if (random.float() < 0.4) return after(atMs);
  const event = random.pick(["grant", "release", "effect"]);
  // Any other fault races with the next command of the worker. It wins in virtual time, and loses on real processes.
  const afterMs = random.pick(isOfWorker ? [0, 0, 20, 150] : [10, 10, 30, 150]);
  return {
    plan: `on=${event}, nth=${nth}${afterMs === 0 ? "" : `, after=${afterMs}ms`}`,
    told: `${afterMs === 0 ? "At" : `${afterMs} ms after`} the ${ordinal} ${event === "effect" ? "write of a job" : event}`,
  };
}
