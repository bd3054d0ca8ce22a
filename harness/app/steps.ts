import { setMaxListeners } from "node:events";
import { writeFileSync } from "node:fs";
import { basename, join } from "node:path";
import type { PlannedFault, TopologyName } from "../contracts/fault.ts";
import { formatDurationMs } from "../core/config/units.ts";
import { sleepUnlessAborted } from "../core/waiting.ts";
import { quoteIfNeeded } from "../faults/plan-language/parse.ts";
import { installedFaketime } from "../redis/faketime.ts";
import { type Aim, aimFaults, showsJobs } from "./aim.ts";
import { type AppPlan, GIVEN_STEP, jobsOf } from "./plan.ts";
import type { Profile } from "./profile.ts";
import { isQuiet, untilRecovered } from "./recovery.ts";
import { announcesAddresses } from "./servers.ts";
import { driverOf, inject, planned, RECEIVER_HANG, type Stage, type Step, until } from "./stage.ts";

interface Circumstances {
  plan: AppPlan;
  profile: Profile;
  topology: TopologyName;
  skipped: readonly string[];
  /** True: the producer reaches Redis through the proxy, so faults must name the workers. */
  isProducerProxied: boolean;
  temporaryFolder: string;
  environment: Readonly<Record<string, string | undefined>>;
}

const OUTAGE_MS = 9_000;
/** Longer than the 10 s after which many clients give up, in ms. */
const LATE_MS = 11_000;
/** About how long a program takes to show that it has recovered, in ms. */
const RESUME_MS = 4_000;
const CLOCK_OFFSET_MS = 2_000;
/** Kubernetes gives a process this long to end, in ms. */
const GRACE_MS = 30_000;

/** A kill follows so many of the last writes before an effect. If effects are seen late, the very last may really come after the effect. */
const LAST_WRITES = { requests: 1, output: 2, file: 3, command: 3 };

const time = (ms: number) => formatDurationMs(Math.ceil(ms));

/** The faults of production, one after the other. Those that take a job from its worker share a step, because each waits for the same timeouts. */
export function defaultSteps(circumstances: Circumstances): { steps: Step[]; leftOut: string[] } {
  const { plan, profile, topology, skipped, isProducerProxied } = circumstances;
  const { timeoutsMs, paceMs, leaseMs, lateWrite } = profile;
  const workers = Array.from({ length: plan.workers }, (_, index) => `client:${index + 1}`).join("+");
  const isOwn = topology !== "external";
  const hasFailover = announcesAddresses(topology);
  const ofWorkers = isProducerProxied || topology !== "single" ? `, target=${workers}` : "";
  const awayMs = (leaseMs ?? LATE_MS - 1_000) + 1_000;
  const away =
    isOwn && !hasFailover ? `redis-pause(for=${time(awayMs)})` : `partition(for=${time(awayMs)}, target=${workers})`;
  const isAwayShort = timeoutsMs <= LATE_MS;
  const write = lateWrite && `command=${quoteIfNeeded(lateWrite.command)}, key=${quoteIfNeeded(lateWrite.key)}`;
  const graceMs = Math.max(GRACE_MS, 3 * paceMs);
  const terminate: Aim = {
    at: "in the job",
    fault: (worker) => `worker-terminate(grace=${time(graceMs)}, target=worker:${worker})`,
  };
  const kill = (worker: number) => `worker-kill(target=worker:${worker})`;
  // The pause ends sooner if it can. Each kill may block a shared key for another lease, before somebody writes it.
  const pauseMs = timeoutsMs + 2 * paceMs + LATE_MS + (lateWrite ? 2 * (leaseMs ?? 0) : 0);
  const locks = profile.jobLocks.filter(({ ofLeader }) => !ofLeader).slice(0, 3);
  const pause: Aim = {
    at: "last read",
    endsWhenTakenOver: true,
    fault: (worker) => `worker-stop(for=${time(pauseMs)}, target=worker:${worker})`,
  };
  const aims: Aim[] = [
    ...(plan.workers > 1 ? [pause] : []),
    { at: "effect", fault: kill },
    ...profile.earlyWrites.slice(-LAST_WRITES[plan.effects?.in ?? "requests"]).map((at): Aim => ({ at, fault: kill })),
    // The kill at the take is between these two commands already if they are those of a lock.
    ...(profile.withoutTtl.size > 0 && locks.length === 0 ? [{ at: "before the TTL", fault: kill } as const] : []),
    ...(locks.length > 1 ? locks : [undefined]).map(
      (lock): Aim => ({ at: "take", ...(lock && { lock: lock.name }), fault: kill }),
    ),
    { at: "take", fault: (worker) => `reset(for=1ms, target=client:${worker})` },
    { at: "take", fault: (worker) => `partition(direction=replies, for=${time(LATE_MS)}, target=client:${worker})` },
  ];
  const isWanted = (fault: string) => !skipped.includes(nameOf(fault));
  const taking = aims.filter(({ fault }) => isWanted(fault(1)));
  const clock = wrongClock(circumstances);
  const afterwards = isAwayShort || !isWanted(away) ? undefined : away;
  const lastsMs = Math.max(LATE_MS, timeoutsMs * 0.7) + 2 * paceMs;
  const steps = [
    connections(`refuse(for=${time(OUTAGE_MS)}${ofWorkers})`, OUTAGE_MS),
    isOwn && connections("redis-restart(emptied=no, target=node:1)", 0),
    connections(`drop-idle(idle=1s, for=2s, target=${workers})`, 2_000, { isIdle: true }),
    write && connections(`delay-request(${write}, delay=700ms, for=5s, target=${workers})`, 5_000),
    plan.effects?.in === "requests" && connections(RECEIVER_HANG, LATE_MS),
    isAwayShort && connections(away, awayMs),
    typeof clock === "object" && {
      name: "worker-clock",
      lastsMs: RESUME_MS + 2 * paceMs,
      environmentOf: (worker: number) => (worker === 1 ? clock : {}),
      play: withWrongClock,
    },
    aimedStep("worker-terminate", [terminate], { lastsMs: timeoutsMs / 2 + 2 * paceMs }),
    (taking.length > 0 || afterwards !== undefined) &&
      aimedStep("crash", taking, { lastsMs, afterwards, hasAllJobs: true }),
    // Many programs fail this one, which must not hide what else is wrong.
    hasFailover
      ? connections("redis-failover(for=5s)", 5_000, { isIdle: true })
      : connections(`managed-failover(target=${workers})`, 0),
  ];
  return {
    steps: steps.filter((step): step is Step => typeof step === "object" && isWanted(step.name)),
    leftOut: [
      ...(skipped.length > 0 ? [`${skipped.join(", ")} (--skip-faults)`] : []),
      ...(typeof clock === "string" && isWanted("worker-clock") ? [`worker-clock (${clock})`] : []),
    ],
  };
}

const nameOf = (fault: string): string => fault.split("(")[0] ?? "";

/** Says where the length of the faults comes from. */
export function reasonOf({ jobLocks, leaseMs, timeoutsMs }: Profile, boundMs: number): string {
  const lock = jobLocks.find((one) => one.leaseMs === leaseMs && leaseMs !== null);
  const lease = lock ? `The lock ${lock.name} ends after ${time(leaseMs ?? 0)}. ` : "";
  const waits = timeoutsMs > (leaseMs ?? 0) ? `The job of a dead worker may wait for ${time(timeoutsMs)}. ` : "";
  return `${lease}${waits}Work must resume within ${time(boundMs)} after a fault.`;
}

/** How many jobs one step gets: enough for each worker, and no more than the program does in a moment. */
function shareOf({ plan, profile }: Stage, overMs = 0): number {
  const { work, workers } = plan;
  // Requests cost little, and their answers are the measurement.
  if (work.from === "requests")
    return Math.max(2 * workers, Math.ceil((Math.max(overMs, 1_000) * work.perSecond) / 1000));
  const quick = (workers * Math.max(overMs, 2_000)) / Math.max(1, profile?.jobMs ?? 1);
  return Math.max(workers, Math.floor(Math.min(jobsOf(work) / 8, quick)));
}

/** A fault of Redis or of the connections. It begins while no job is under way, so that the step need not wait for a lease. */
function connections(fault: string, forMs: number, { isIdle = forMs === 0 } = {}): Step {
  return {
    name: nameOf(fault),
    lastsMs: forMs + RESUME_MS,
    sharesRound: true,
    async play(stage) {
      const { plan, load, live, journal, signal } = stage;
      const isBatch = plan.work.from === "command";
      // Programs connect and load their scripts when they first need them.
      if (!isBatch && load.calls === 0 && live.workedNs() === 0) {
        await load.add(plan.workers);
        if ((await untilRecovered(stage)) === "stuck") return "stuck";
      }
      const meetsRequests = isBatch && !isIdle && stage.isClient();
      if (meetsRequests) {
        const sinceNs = journal.now();
        await load.add(0);
        await until(signal, () => live.workedNs() > sinceNs || load.pending() === 0, LATE_MS);
      }
      const hang = {
        id: "",
        name: RECEIVER_HANG,
        targets: ["receiver"],
        parameters: {},
        trigger: { kind: "at", atMs: 0 },
        forMs,
      } as const;
      const { begun, over } = inject(stage, fault === RECEIVER_HANG ? hang : planned(stage, fault));
      await begun;
      if (!isIdle && !meetsRequests) await load.add(shareOf(stage, forMs), forMs);
      await over;
      const healedNs = journal.now();
      if (isIdle || plan.work.from === "requests") await load.add(shareOf(stage));
      return await untilRecovered(stage, healedNs);
    },
  };
}

interface AimedOptions {
  lastsMs: number;
  /** A fault that begins when the others have. */
  afterwards?: string | undefined;
  /** True: the step gets the jobs of `--jobs`, and its faults must take work from a worker. */
  hasAllJobs?: boolean;
}

function aimedStep(
  name: string,
  aims: readonly Aim[],
  { lastsMs, afterwards, hasAllJobs = false }: AimedOptions,
): Step {
  /** What the next try of this step has to do. */
  let open = { aims, afterwards };
  return {
    name,
    lastsMs: lastsMs + RESUME_MS,
    async play(stage) {
      const { plan, load, live, signal, mark } = stage;
      const profile = stage.profile as Profile;
      // Nobody takes a worker out of a client's own list before it is told to end. So it is told between two requests.
      if (!hasAllJobs && !plan.http && stage.isClient() && profile.jobLocks.length === 0) {
        await inject(stage, planned(stage, aims[0]?.fault(1) ?? "")).over;
        await load.add(shareOf(stage));
        return await untilRecovered(stage);
      }
      const { fired, over } = await aimFaults(stage, open.aims);
      let hits: number | undefined;
      const counted = fired.then(async (left) => {
        hits = open.aims.length - left.length;
        if (open.afterwards === undefined) return;
        const fault = planned(stage, open.afterwards);
        const away = inject(stage, fault);
        await away.begun;
        if (plan.work.from !== "command") await load.add(shareOf(stage), fault.forMs);
        await away.over;
      });
      counted.catch(() => {});
      await load.add(hasAllJobs ? jobsOf(plan.work) : shareOf(stage));
      for (let addedNs = 0; hits === undefined && !signal.aborted; await sleepUnlessAborted(300, signal)) {
        const isDry = load.pending() === 0 && isQuiet(stage, addedNs, 0) && live.workedNs() > 0;
        if (!stage.canAdd() || (plan.work.from === "command" ? !isDry : load.pending() > 2 * plan.workers)) continue;
        addedNs = stage.journal.now();
        await load.add(1);
      }
      await Promise.all([over, counted]);
      const left = await fired;
      const missedWrites = left.flatMap(({ at }) => (typeof at === "object" ? at.kind : []));
      const isMissed = hasAllJobs && aims.length > 0 && (hits === 0 || missedWrites.length > 0);
      if (hasAllJobs && aims.length > 0) mark("aims", { hits, missedWrites, showsJobs: showsJobs(profile) });
      if (hits !== 0) open = { aims: left.filter(({ at }) => typeof at === "object"), afterwards: undefined };
      const outcome = await untilRecovered(stage);
      return outcome === "done" && isMissed ? "missed" : outcome;
    },
  };
}

async function withWrongClock(stage: Stage): Promise<"done" | "stuck"> {
  const over = new AbortController();
  const parameters = { offset: CLOCK_OFFSET_MS };
  const fault = inject(
    stage,
    { id: "", name: "worker-clock", targets: ["worker:1"], parameters, trigger: { kind: "at", atMs: 0 } },
    over.signal,
  );
  await fault.begun;
  await stage.load.add(shareOf(stage, 2 * CLOCK_OFFSET_MS), 2 * CLOCK_OFFSET_MS);
  if (stage.plan.work.from === "program") await sleepUnlessAborted(2 * CLOCK_OFFSET_MS, stage.signal);
  return await untilRecovered(stage, stage.loadStartNs).finally(async () => {
    over.abort();
    await fault.over;
  });
}

/** The environment that sets the wall clock of a process ahead, or the reason why there is none. */
function wrongClock({ plan, temporaryFolder, environment }: Circumstances): Record<string, string> | string {
  if (plan.workers === 1) return "it needs two workers";
  const [first = ""] = plan.command[0]?.split(" ") ?? [];
  if (/^(node|npm|npx|pnpm|yarn|tsx|ts-node)$/.test(basename(first))) {
    const file = join(temporaryFolder, "wrong-clock.cjs");
    writeFileSync(file, WRONG_DATE);
    return {
      NODE_OPTIONS: `${plan.env.NODE_OPTIONS ?? environment.NODE_OPTIONS ?? ""} --require ${JSON.stringify(file)}`,
    };
  }
  const library = installedFaketime();
  if (library === undefined) return "install libfaketime, or start the program with node";
  return { LD_PRELOAD: library, FAKETIME: `+${CLOCK_OFFSET_MS / 1000}`, FAKETIME_DONT_FAKE_MONOTONIC: "1" };
}

const WRONG_DATE = `const trueNow = Date.now;
const now = () => trueNow() + ${CLOCK_OFFSET_MS};
Date.now = now;
globalThis.Date = new Proxy(Date, {
  construct: (target, args, newTarget) => Reflect.construct(target, args.length === 0 ? [now()] : args, newTarget),
});
`;

/** The faults that the user has chosen, with the jobs of `--jobs`. */
export const givenStep = (faults: readonly PlannedFault[], roundMs: number): Step => ({
  name: GIVEN_STEP,
  lastsMs: roundMs,
  async play(stage) {
    const { plan, load, live, workers, moments, journal, loadStartNs } = stage;
    const workDone = new AbortController();
    const signal = AbortSignal.any([stage.signal, workDone.signal]);
    setMaxListeners(0, signal);
    const driver = driverOf(stage, { faults, roundMs, signal });
    try {
      await driver.injectInitial();
      moments.arm(
        workers.all.map((_, index) => driver.triggersFor(index + 1)),
        driver.triggered,
      );
      driver.start(loadStartNs);
      await load.add(jobsOf(plan.work));
      // When all jobs are done, a fault that waits for a job would wait for ever.
      const timedMs = faults.map(({ trigger }) => (trigger.kind === "at" ? trigger.atMs : 0));
      let busyNs = Math.max(journal.now(), loadStartNs + Math.max(...timedMs) * 1e6);
      let isOver = false;
      const over = driver.allOver().then(() => {
        isOver = true;
      });
      const isIdle = () => {
        if (driver.active().length > 0 || load.pending() > 0 || live.workedNs() === 0)
          busyNs = Math.max(busyNs, journal.now());
        return plan.work.from !== "program" && isQuiet(stage, busyNs + RESUME_MS * 1e6, stage.profile?.paceMs ?? 0);
      };
      await until(stage.signal, () => isOver || isIdle(), Number.POSITIVE_INFINITY);
      workDone.abort();
      await over;
    } finally {
      await driver.healAll();
    }
    return await untilRecovered(stage);
  },
});
