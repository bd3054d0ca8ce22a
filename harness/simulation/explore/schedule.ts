import { z } from "zod";
import type { Scenario, ScenarioJob, ScenarioLock } from "../../contracts/scenario.ts";
import { UsageError } from "../../core/errors.ts";
import type { RandomStream } from "../../core/random-stream.ts";

/** One situation that a lock is put into: some jobs that want the same key, and what goes wrong meanwhile. */
export type Schedule = Readonly<z.infer<typeof scheduleSchema>>;
export type ScheduledFault = Schedule["faults"][number];

/** No whole number of seconds, so that a lock that rounds it is found. */
export const TTL_MS = 1_200;
/** A job of this length ends before the lease does, also if the lock takes off a little for clocks that differ. */
export const LONGEST_WITHIN_LEASE_MS = 1_100;
/** A job that was refused comes again after this time, or later if a job lasts longer: one that runs is not given to another. */
const VISIBILITY_MS = 350;
/** Long enough for the last job to come again after the last fault. */
const ROUND_MS = 5_000;
/** How often a user renews a lock that leaves this to him, ms. */
export const RENEW_EVERY_MS = 300;
export const MAX_WORKERS = 3;
const MAX_FAULTS = 3;

const scheduleSchema = z.strictObject({
  workers: z.int().min(1).max(MAX_WORKERS),
  renewEveryMs: z.number().positive().optional(),
  commandTimeoutMs: z.number().positive().optional(),
  /** Only a schedule whose faults do not fit into the usual round has it. */
  roundMs: z.number().positive().optional(),
  /** Each job throws an error at its first try, after its work. */
  jobsThrow: z.literal(true).optional(),
  jobs: z
    .array(z.strictObject({ key: z.string(), atMs: z.number().nonnegative(), forMs: z.number().positive() }))
    .readonly(),
  faults: z
    .array(
      z.strictObject({
        /** In the plan language. */
        plan: z.string(),
        /** The same as a sentence, with a full stop. */
        told: z.string(),
      }),
    )
    .readonly(),
  /** Decides how long each packet takes. */
  seed: z.int().nonnegative(),
});

/** Reads a schedule that code gives. @throws UsageError when it is none */
export function parseSchedule(given: unknown): Schedule {
  const parsed = scheduleSchema.safeParse(given);
  if (parsed.success) return parsed.data;
  const problems = parsed.error.issues.map(({ path, message }) => `  - ${path.join(".")}: ${message}`);
  throw new UsageError(`This is no schedule of harness explore:\n${problems.join("\n")}`, { code: "BAD_SCHEDULE" });
}

/** What the faults of one schedule are drawn with. */
interface FaultDraw {
  random: RandomStream;
  worker: number;
  /** For how long, ms: short or long beside the lease. */
  forMs: number;
  when: ScheduledFault;
  /** One of the commands of a worker. */
  command: ScheduledFault;
}

/** One job that lasts longer than two leases, without any fault. */
export const LONG_JOB: Schedule = {
  workers: 1,
  jobs: [{ key: "k1", atMs: 0, forMs: 2.1 * TTL_MS }],
  faults: [],
  seed: 0,
};

/** One worker has the key for the whole time, and others ask for it again and again. */
export function rivalry({ capabilities: { renewal } }: ScenarioLock): Schedule {
  const holdMs = renewal === "none" ? 300 : 2.1 * TTL_MS;
  return {
    workers: MAX_WORKERS,
    ...(renewal === "manual" ? { renewEveryMs: RENEW_EVERY_MS } : {}),
    jobs: [
      { key: "k1", atMs: 0, forMs: holdMs },
      ...[100, 700, 1_300, 1_700, 2_100, 2_400].map((atMs) => ({ key: "k1", atMs, forMs: 300 })),
    ],
    faults: [],
    seed: 0,
  };
}

/** The worker that has the key in such a schedule, and the names of the commands that it sends. */
export interface Holder {
  worker: number;
  commands: readonly string[];
}

const AT_THE_START: ScheduledFault = { plan: "at=0ms", told: "At the start" };
/** Right after the grant. */
const SOON: ScheduledFault = { plan: "at=100ms", told: "After 0.1 s" };
/** Of commands with the same name, only the first ones get a fault of their own. */
const MAX_SAME_COMMANDS = 3;

/**
 * The same schedule with one fault in it: for each command of the holder and each way in which a command can go wrong, and for each majority of the
 * servers that the holder may not reach. With several servers, all of them answer late once, and one does not answer at all.
 */
export function* withOneFault(schedule: Schedule, holder: Holder, nodes: number): Generator<Schedule> {
  const { worker, commands } = holder;
  const size = Math.floor(nodes / 2) + 1;
  const majorities = [
    { from: 1, to: size },
    { from: nodes - size + 1, to: nodes },
  ];
  if (nodes > 1) {
    yield { ...schedule, faults: [slowReplies({ worker, forMs: LATE_MS, when: AT_THE_START })] };
    for (const majority of majorities)
      yield { ...schedule, faults: [cutOff({ ...majority, worker, forMs: 2 * TTL_MS, when: SOON })] };
  }
  if (nodes > 2) yield { ...schedule, roundMs: SILENCE_MS, faults: [silentServer(nodes)] };
  // A renewal may take the TTL away. This shows only if the holder dies after it.
  if (schedule.jobs.some(outlivesLease)) yield { ...schedule, faults: [deathOf(worker, LATE_MS)] };
  const sent = new Map<string, number>();
  for (const name of commands) {
    const nth = (sent.get(name) ?? 0) + 1;
    sent.set(name, nth);
    if (nth > MAX_SAME_COMMANDS) continue;
    const command = { plan: `at=0ms, nth=${nth}, command='${name}'`, told: `its ${ORDINALS[nth - 1]} ${name}` };
    for (const draw of commandFaults) yield { ...schedule, faults: [draw({ worker, forMs: LATE_MS, command })] };
  }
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

function cutOff({
  worker,
  from,
  to,
  forMs,
  when,
}: Pick<FaultDraw, "worker" | "forMs" | "when"> & { from: number; to: number }): ScheduledFault {
  const which = from === to ? `server ${from}` : `servers ${from} ${to - from === 1 ? "and" : "to"} ${to}`;
  return {
    plan: `partition(${when.plan}, a=client:${worker}, b=node:${from}..${to}, for=${forMs}ms)`,
    told: `${when.told}, worker ${worker} did not reach ${which} for ${secondsOfMs(forMs)}.`,
  };
}

const deathOf = (worker: number, atMs: number): ScheduledFault => ({
  plan: `worker-kill(at=${atMs}ms, target=worker:${worker})`,
  told: `After ${secondsOfMs(atMs)}, worker ${worker} died.`,
});

/** One late reply does not delay a lock that needs only a majority of its servers. */
const slowReplies = ({ worker, forMs, when }: Pick<FaultDraw, "worker" | "forMs" | "when">): ScheduledFault => ({
  plan: `latency(${when.plan}, target=client:${worker}, base=${forMs}ms, for=${forMs}ms)`,
  told: `${when.told}, all replies to worker ${worker} began to come ${secondsOfMs(forMs)} late.`,
});

/** Longer than a call of a lock may take (`checks/hang.ts`). */
const SILENCE_MS = 7_000;

/** A lock has several servers so that it works while one of them does not answer. */
const silentServer = (node: number): ScheduledFault => ({
  plan: `redis-pause(at=0ms, target=node:${node}, for=${SILENCE_MS}ms)`,
  told: `At the start, server ${node} stood still for ${secondsOfMs(SILENCE_MS)}.`,
});

const worker =
  (name: string, told: (forMs: number) => string, lasts = true): DrawFault =>
  ({ worker, forMs, when }) => ({
    plan: `${name}(${when.plan}, target=worker:${worker}${lasts ? `, for=${forMs}ms` : ""})`,
    told: `${when.told}, worker ${worker} ${told(forMs)}.`,
  });

const redis =
  (name: string, told: (forMs: number) => string, parameters: (forMs: number) => string): DrawFault =>
  ({ forMs, when }) => ({
    plan: `${name}(${when.plan}, ${parameters(forMs)})`,
    told: `${when.told}, Redis ${told(forMs)}.`,
  });

type DrawCommandFault = (draw: Pick<FaultDraw, "worker" | "forMs" | "command">) => ScheduledFault;

const command =
  (name: string, told: (forMs: number) => string, parameter: (forMs: number) => string): DrawCommandFault =>
  ({ worker, forMs, command }) => ({
    plan: `${name}(${command.plan}, target=client:${worker}${parameter(forMs)}, for=3s)`,
    told: `Worker ${worker} sent ${command.told}, and ${told(forMs)}.`,
  });

export const secondsOfMs = (ms: number): string => `${ms / 1_000} s`;

/** What can go wrong with one command. */
const commandFaults: readonly DrawCommandFault[] = [
  command(
    "delay-reply",
    (forMs) => `got the reply ${secondsOfMs(forMs)} late`,
    (forMs) => `, base=${forMs}ms`,
  ),
  command(
    "delay-request",
    (forMs) => `it reached Redis ${secondsOfMs(forMs)} late`,
    (forMs) => `, delay=${forMs}ms`,
  ),
  command(
    "error-reply",
    () => "got an error in place of the reply",
    () => "",
  ),
];

/**
 * Each schedule uses only some of these kinds. One kind of fault may hide a defect, and so some schedules run without
 * it.
 */
const usualFaults: readonly DrawFault[] = [
  worker("worker-stop", (forMs) => `stood still for ${secondsOfMs(forMs)}`),
  worker("worker-kill", () => "died", false),
  ...commandFaults,
  redis(
    "redis-pause",
    (forMs) => `stood still for ${secondsOfMs(forMs)}`,
    (forMs) => `for=${forMs}ms`,
  ),
  redis(
    "redis-oom",
    (forMs) => `refused to write for ${secondsOfMs(forMs)}`,
    (forMs) => `for=${forMs}ms`,
  ),
  ({ when }) => ({ plan: `redis-script-flush(${when.plan})`, told: `${when.told}, Redis forgot its scripts.` }),
  ({ random, worker, when }) => {
    const step = random.pick(["-60s", "-600ms", "+600ms", "+1500ms", "+60s"]);
    return {
      plan: `worker-clock(${when.plan}, target=worker:${worker}, step=${step})`,
      told: `${when.told}, the clock of worker ${worker} stepped by ${step}.`,
    };
  },
];

const faultKindsOf = ({ capabilities: { nodes } }: ScenarioLock): readonly DrawFault[] =>
  nodes > 1 ? [...usualFaults, cutOffFrom(nodes), slowReplies] : usualFaults;

/** @param commands names of commands that the lock is known to send */
export function drawSchedule(random: RandomStream, lock: ScenarioLock, commands: readonly string[] = []): Schedule {
  const { renewal } = lock.capabilities;
  const faultKinds = faultKindsOf(lock);
  const workers = random.whole(2, MAX_WORKERS);
  // A lock that leaves renewal to its user is renewed in most schedules, as a user would.
  const isRenewedByUser = renewal === "manual" && random.float() < 0.7;
  const draw = isRenewedByUser || renewal === "auto" ? drawRenewedJob : drawJob;
  // Swarm testing: a schedule has some kinds of faults, and not the others.
  const kinds = random.float() < 0.4 ? [random.pick(faultKinds)] : faultKinds.filter(() => random.float() < 0.4);
  const faults = kinds.length === 0 ? 0 : random.whole(1, MAX_FAULTS);
  return {
    workers,
    ...(isRenewedByUser ? { renewEveryMs: RENEW_EVERY_MS } : {}),
    ...(random.float() < 0.2 ? { commandTimeoutMs: random.pick([50, 300]) } : {}),
    ...(lock.capabilities.fencing === "none" && random.float() < 0.1 ? { jobsThrow: true } : {}),
    jobs: inOrder(Array.from({ length: random.whole(2, 6) }, () => draw(random))),
    faults: Array.from({ length: faults }, () => drawFault(random, { workers, kinds, commands })),
    seed: random.whole(0, 0x7fff_ffff),
  };
}

/** The same schedule with one thing changed: the search tries the neighbours of a schedule that showed something new. */
export function varySchedule(
  schedule: Schedule,
  random: RandomStream,
  lock: ScenarioLock,
  commands: readonly string[] = [],
): Schedule {
  const seed = random.whole(0, 0x7fff_ffff);
  const { faults, jobs, workers } = schedule;
  const fault = drawFault(random, { workers, kinds: faultKindsOf(lock), commands });
  const chance = random.float();
  if (chance < 0.4 && faults.length > 0)
    return { ...schedule, seed, faults: faults.with(random.whole(0, faults.length - 1), fault) };
  if (chance < 0.7 && faults.length < MAX_FAULTS) return { ...schedule, seed, faults: [...faults, fault] };
  const draw = jobs.some(outlivesLease) ? drawRenewedJob : drawJob;
  return { ...schedule, seed, jobs: inOrder(jobs.with(random.whole(0, jobs.length - 1), draw(random))) };
}

/** When something looked wrong, ms since the start, and the jobs that had the lock: `j1` is the first of the schedule. */
export interface Moment {
  atMs: number;
  holders: ReadonlySet<string | undefined>;
  /** The command that looked wrong, if it is known who sent it. */
  sent: { command: string; worker: number } | undefined;
}

/**
 * Variants of a schedule in which a suspicious command would do harm. Other workers want the key right after the moment.
 * In addition, the holder keeps the key for longer, or a worker dies, or the command arrives after the lease has ended.
 */
export function provoke(schedule: Schedule, { atMs, holders, sent }: Moment, random: RandomStream): Schedule[] {
  const { jobs, faults } = schedule;
  const death = deathOf(random.whole(1, schedule.workers), atMs + 1);
  const withRivals = (holdMs: number, ...more: ScheduledFault[]): Schedule => ({
    ...schedule,
    workers: random.pick([schedule.workers, MAX_WORKERS]),
    jobs: inOrder([
      ...jobs.map((job, index) =>
        holders.has(`j${index + 1}`) ? { ...job, forMs: Math.max(job.forMs, holdMs) } : job,
      ),
      ...[5, 100, 600, LATE_MS - 100].map((afterMs) => ({ key: "k1", atMs: atMs + afterMs, forMs: 300 })),
    ]),
    faults: [...faults, ...more],
  });
  const next = [withRivals(random.pick([600, LONGEST_WITHIN_LEASE_MS])), withRivals(600, death)];
  if (!sent) return next;
  const fromMs = Math.max(0, atMs - 1);
  const late = {
    plan: `delay-request(at=${fromMs}ms, nth=1, command='${sent.command}', target=client:${sent.worker}, delay=${LATE_MS}ms, for=3s)`,
    told: `Worker ${sent.worker} sent its first ${sent.command} after ${secondsOfMs(fromMs)}, and it reached Redis ${secondsOfMs(LATE_MS)} late.`,
  };
  return [...next, withRivals(300, late)];
}

/** A command that is so late comes after the lease of its sender, ms. */
const LATE_MS = TTL_MS + 100;

/** For a lock that refuses a key whose work is done: each job has a key of its own. */
export const withOwnKeys = (schedule: Schedule): Schedule => ({
  ...schedule,
  jobs: schedule.jobs.map((job, index) => ({ ...job, key: `k${index + 1}` })),
});

/** Schedules that are a little smaller: without a fault, a job, a worker, a setting. */
export function* smallerThan(schedule: Schedule): Generator<Schedule> {
  const { faults, jobs, workers } = schedule;
  for (const index of faults.keys()) yield { ...schedule, faults: faults.toSpliced(index, 1) };
  if (jobs.length > 1) for (const index of jobs.keys()) yield { ...schedule, jobs: jobs.toSpliced(index, 1) };
  if (workers > 2) yield { ...schedule, workers: workers - 1 };
  for (const name of ["commandTimeoutMs", "renewEveryMs", "jobsThrow"] as const) {
    const isNeeded = name === "renewEveryMs" && jobs.some(outlivesLease);
    if (schedule[name] !== undefined && !isNeeded) yield { ...schedule, [name]: undefined };
  }
}

const inOrder = (jobs: readonly ScenarioJob[]) => jobs.toSorted((a, b) => a.atMs - b.atMs);

/** The job ends well within its lease, so that a lock without renewal can hold. */
const drawJob = (random: RandomStream): ScenarioJob => ({
  key: "k1",
  atMs: random.whole(0, 15) * 100,
  forMs: random.float() < 0.03 ? LONGEST_WITHIN_LEASE_MS : random.pick([20, 50, 100, 200, 300]),
});

/** Some of these jobs last longer than the lease: the lock has to be renewed for them. */
const drawRenewedJob = (random: RandomStream): ScenarioJob =>
  random.float() < 0.25 ? { ...drawJob(random), forMs: random.pick([1_500, 3_000]) } : drawJob(random);

const outlivesLease = ({ forMs }: ScenarioJob): boolean => forMs >= TTL_MS;

/** Commands by which most locks acquire, look, release and renew. `EVAL` stands for scripts sent by their hash, too. */
const USUAL_COMMANDS = ["SET|SETNX|EVAL", "GET|EVAL", "DEL|UNLINK|EVAL", "PEXPIRE|EXPIRE|SET|EVAL"];
const ORDINALS = ["first", "second", "third", "fourth"];

interface ToDraw {
  workers: number;
  kinds: readonly DrawFault[];
  commands: readonly string[];
}

function drawFault(random: RandomStream, { workers, kinds, commands }: ToDraw): ScheduledFault {
  const nth = random.whole(1, ORDINALS.length);
  const atMs = random.whole(0, 15) * 100;
  const isKnown = commands.length > 0 && random.float() < 0.5;
  const names = isKnown ? random.pick(commands) : random.pick(USUAL_COMMANDS);
  const ordinal = ORDINALS[nth - 1]!;
  return random.pick(kinds)({
    random,
    worker: random.whole(1, workers),
    forMs: random.pick([200, 700, 1_300, 1_700, 2_400]),
    when: drawMoment(random, { nth, atMs, ordinal, command: isKnown ? names : undefined }),
    command: {
      plan: `at=${atMs}ms, nth=${nth}, command='${names}'`,
      told: `its ${ordinal} ${names.replace(/\|(\w+)$/, " or $1").replaceAll("|", ", ")}${atMs === 0 ? "" : ` after ${secondsOfMs(atMs)}`}`,
    },
  });
}

interface Nth {
  nth: number;
  ordinal: string;
  atMs: number;
  command: string | undefined;
}

function drawMoment(random: RandomStream, { nth, atMs, ordinal, command }: Nth): ScheduledFault {
  if (command !== undefined && random.float() < 0.5)
    return { plan: `on=command(${command}), nth=${nth}`, told: `At the ${ordinal} ${command}` };
  if (random.float() < 0.4)
    return atMs === 0 ? AT_THE_START : { plan: `at=${atMs}ms`, told: `After ${secondsOfMs(atMs)}` };
  const event = random.pick(["grant", "release", "effect"]);
  const afterMs = random.pick([0, 0, 20, 150]);
  return {
    plan: `on=${event}, nth=${nth}${afterMs === 0 ? "" : `, after=${afterMs}ms`}`,
    told: `${afterMs === 0 ? "At" : `${afterMs} ms after`} the ${ordinal} ${event === "effect" ? "write of a job" : event}`,
  };
}

/** What goes wrong in the schedule: each as a sentence. */
export const stepsOf = ({ jobsThrow, faults }: Schedule): string[] => [
  ...(jobsThrow ? ["Each job threw an error at its first try."] : []),
  ...faults.map(({ told }) => told),
];

/** The schedule as a scenario of the matrix, from which a plan is made. */
export const scenarioOf = ({
  jobs,
  faults,
  workers,
  renewEveryMs,
  commandTimeoutMs,
  jobsThrow,
  roundMs = ROUND_MS,
}: Schedule): Scenario => ({
  name: "explored",
  summary: "A situation that a search drew",
  correctLock: "No promise is broken",
  reach: [],
  plan: () => ({
    workers,
    ttlMs: TTL_MS,
    visibilityMs: Math.max(VISIBILITY_MS, ...jobs.map(({ forMs }) => forMs + 50)),
    claimIntervalMs: 50,
    roundMs,
    ...(renewEveryMs === undefined ? {} : { renewEveryMs }),
    ...(commandTimeoutMs === undefined ? {} : { commandTimeoutMs }),
    ...(jobsThrow ? { job: "fails-once" } : {}),
    load: { jobs },
    faults: faults.map(({ plan }) => plan).join(", "),
  }),
});
