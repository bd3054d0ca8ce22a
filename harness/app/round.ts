import { setMaxListeners } from "node:events";
import { existsSync, mkdirSync } from "node:fs";
import { availableParallelism, loadavg } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import type { PlannedFault } from "../contracts/fault.ts";
import { UsageError } from "../core/errors.ts";
import { endForeign, type Supervisor } from "../core/supervisor/parent.ts";
import { sleepUnlessAborted, unlessAborted } from "../core/waiting.ts";
import { driveFaults } from "../faults/driver.ts";
import { type Journal, journalPath, openJournal } from "../history/journal.ts";
import { type Copies, quotedLines, startCopies } from "./copies.ts";
import type { EffectWatch } from "./effects.ts";
import { type Entry, wordsOf } from "./job-trail.ts";
import { createMoments, FIRST_EFFECT_LIMIT_MS, type LiveState, liveState, type Moments } from "./live-state.ts";
import { lockName } from "./locks.ts";
import { ARM, type Observation, type ObservedRound, observeRound } from "./observe-round.ts";
import type { AppServers } from "./servers.ts";
import { stopsACopy } from "./trouble.ts";
import { provideWork } from "./work.ts";

export interface RoundOptions extends ObservedRound {
  /** How many jobs should be done. 0: not known. While jobs are missing, the run waits for their redelivery. */
  awaited: number;
  /** How many jobs the run adds one by one. The first has the number `firstId`. */
  jobs: number;
  firstId: number;
  faults: readonly PlannedFault[];
  /** The longest time for all faults together, in ms. */
  troubleMs: number;
  /** True: a stopped copy goes on as soon as other copies have done its jobs. */
  endsStops: boolean;
  /** If nothing happens for this time, in ms, the round ends, even if work is left. */
  patienceMs: number;
  /** How long the program works, in ms, if its work never ends. */
  openEndMs: number;
  /** The names of the locks of jobs. A copy that holds one is doing a job. The first round adds the names of locks that are released. */
  workLocks: Set<string>;
  supervisor: Supervisor;
  folder: string;
  cwd: string;
  environment: Readonly<Record<string, string | undefined>>;
  /** Prints a sentence that stays on the screen. */
  tell(sentence: string): void;
  /** Shows what the copies write. */
  onLine?: ((worker: number, line: string) => void) | undefined;
  onPhase(phase: RoundPhase): void;
  signal: AbortSignal;
}

export interface RoundPhase {
  phase: "starting" | "working" | "waiting for the last jobs" | "ending";
  effects(): number;
  repeated(): number;
  activeFaults(): readonly string[];
}

/** How long a copy may take to connect to Redis on an idle machine, ms. */
const CONNECT_LIMIT_MS = 30_000;
/** After this time, jobs are added even if a copy has not connected, ms. */
const CONNECT_SOON_MS = 5_000;
/** How long restarted copies may take to look for abandoned jobs, ms. Celery first looks after 10 s. */
const RESTART_PATIENCE_MS = 30_000;
/** How long a copy has to end its jobs after SIGTERM, ms. */
const END_GRACE_MS = 10_000;
/** How long a job may take in the round without faults, if Redis no longer has it, or a copy has its lock, ms. */
const LONG_JOB_MS = 50_000;
/** The factor for time limits on a busy machine, from 1 to 2. */
const slowdown = () => Math.min(2, Math.max(1, (loadavg()[0] ?? 0) / availableParallelism()));
/** The proxy may report a connection this long after the program has reported its first job, ms. */
const PROXY_DELAY_MS = 200;
const LOOK_EVERY_MS = 100;
/**
 * Starts the copies, adds the jobs, lets the faults happen, waits until the work is done, and ends the copies. The journal has what happened.
 * @throws UsageError if the program cannot be tested. The message says why.
 */
export async function playRound(options: RoundOptions): Promise<void> {
  const { round, folder, servers, startedAtMonotonicNs, workLocks, signal, onPhase } = options;
  await servers.empty();
  const journal = openJournal({
    file: journalPath(folder, round, 0, "app"),
    startedAtMonotonicNs,
    round,
    arm: ARM,
    worker: 0,
  });
  const live = liveState({ isCalm: round === 1, workLocks });
  let copies: Copies | undefined;
  let observation: Observation | undefined;
  const moments = createMoments({
    workers: () => copies?.workers ?? [],
    async workInHand(worker) {
      await observation?.caughtUp();
      return workLocks.size === 0 ? "job" : live.workInHand(worker);
    },
  });
  try {
    const incarnationOf = (worker: number) => copies?.incarnationOf(worker) ?? 1;
    observation = await observeRound(options, { journal, live, moments, incarnationOf });
    onPhase({ phase: "starting", ...live.figures, activeFaults: () => [] });
    copies = start(options, journal, observation.effects, live);
    const broken = Promise.race([copies.broken, servers.broken]);
    broken.catch(() => {});
    const connected = untilConnected(options, copies, observation.hadEffects);
    connected.catch(() => {});
    // Some programs connect only when they have a job, which may come from elsewhere.
    await unlessAborted(signal, Promise.race([broken, connected, sleep(CONNECT_SOON_MS * slowdown())]));
    observation.startAdding();
    const neverConnected = connected.then(() => new Promise<never>(() => {}));
    const playing = { journal, copies, live, moments, undone: observation.undone };
    const during = await Promise.race([broken, neverConnected, runWork(options, playing)]);
    onPhase({ phase: "ending", ...live.figures, activeFaults: () => [] });
    const killed = await copies.end(signal.aborted ? 1_000 : END_GRACE_MS);
    for (const worker of killed) {
      journal.record({ op: "worker", phase: "info", outcome: "killed", worker, detail: { ignoredSigterm: true } });
    }
    await observation.caughtUp();
    observation.recordJobs({ during, after: await servers.entries().catch(() => []) });
  } finally {
    copies?.kill();
    // A daemon of the first round would take jobs of the second.
    endForeign(options.supervisor);
    await observation?.close();
    journal.close();
  }
}

interface Playing {
  journal: Journal;
  copies: Copies;
  live: LiveState;
  moments: Moments;
  /** The names of the jobs that had no effect yet. */
  undone(): string[];
}

/**
 * Adds the jobs, injects the faults, and waits until the work is done. In the calm round, it returns the entries that
 * Redis had when all jobs were added.
 */
async function runWork(
  options: RoundOptions,
  { journal, copies, live, moments, undone }: Playing,
): Promise<readonly Entry[]> {
  const { plan, jobs, firstId, faults, troubleMs, endsStops, servers, signal, onPhase, supervisor, cwd } = options;
  const workDone = new AbortController();
  let entries: readonly Entry[] = [];
  const over = new AbortController();
  const ending = AbortSignal.any([signal, workDone.signal]);
  // Every fault and every command that adds a job listens, and Node warns of a leak from the eleventh listener on.
  setMaxListeners(0, signal, over.signal, ending);
  const driver = driveFaults({
    faults,
    system: {
      nodes: servers.topology.nodes,
      topology: servers.topology,
      network: servers.proxy,
      workers: copies.workers,
    },
    startNs: BigInt(options.startedAtMonotonicNs),
    journal,
    roundMs: troubleMs,
    signal: ending,
    fulfilled: ({ name, parameters, targets: [target] }) =>
      endsStops && stopsACopy(name, parameters)
        ? live.takenOver(1 + copies.workers.findIndex((copy) => copy.name === target))
        : undefined,
  });
  const mark = (outcome: string, detail?: Record<string, unknown>) =>
    journal.record({ op: "round", phase: "info", outcome, detail });
  try {
    await unlessAborted(signal, driver.injectInitial());
    moments.arm(
      copies.workers.map((_, index) => driver.triggersFor(index + 1)),
      driver.triggered,
    );
    mark("load-start");
    driver.start(journal.now());
    onPhase({ phase: "working", ...live.figures, activeFaults: driver.active });
    const work = provideWork({
      work: plan.work,
      jobs,
      firstId,
      supervisor,
      cwd,
      journal,
      signal,
      address: servers.node.direct,
      ended: over.signal,
      env: { ...options.environment, ...addressVariables(servers.node.direct), ...servers.sourceOf(0) },
    }).then(() => live.noteAllAdded());
    work.catch(() => {});
    await unlessAborted(signal, work);
    mark("load-end");
    if (options.round === 1) entries = await servers.entries();
    if (faults.length > 0) {
      // When all jobs are done, a fault that waits for a job would wait for ever. While a fault lasts, perhaps no copy can
      // work. So the time counts from its end.
      let faultMs = performance.now();
      const watch = setInterval(() => {
        if (driver.active().length > 0) faultMs = performance.now();
        else if (live.isIdle(faultMs)) workDone.abort();
      }, LOOK_EVERY_MS);
      await driver.allOver().finally(() => clearInterval(watch));
    }
    await driver.healAll();
    mark("healed");
    onPhase({ phase: "waiting for the last jobs", ...live.figures, activeFaults: () => [] });
    let outcome = await untilDone(options, { copies, live, undone });
    const isLeft = outcome === "gave-up" && !signal.aborted;
    const kept = isLeft ? await servers.keptUntilLater([...(await workOf(options, live)).keys()]) : [];
    const locks = isLeft && servers.node.owned ? locksOn(undone(), live.abandoned(copies.incarnationOf)) : [];
    if (kept.length + locks.length > 0) {
      const restarted = copies.restart(END_GRACE_MS, async () => {
        await servers.letAnHourPass(kept);
        mark("hour-passed", { kept: [...kept, ...locks] });
      });
      await unlessAborted(signal, restarted);
      const patienceMs = RESTART_PATIENCE_MS * slowdown();
      outcome = await untilDone({ ...options, patienceMs }, { copies, live, undone });
    }
    if (options.round === 1 && outcome === "drained") await servers.noteAllDone();
    mark(outcome, {
      left: [...(await workOf(options, live)).keys()],
      givenUp: await servers.givenUp(),
    });
  } catch (error) {
    // The run was interrupted. What it recorded until now counts.
    if (!signal.aborted) throw error;
  } finally {
    over.abort();
    await driver.healAll();
  }
  return entries;
}

/** The names of those locks that are named after one of these jobs. */
function locksOn(jobs: readonly string[], keys: readonly string[]): string[] {
  const names = new Set(jobs);
  return [...new Set(keys.filter((key) => wordsOf(key).some((word) => names.has(word))).map(lockName))];
}

/** If the server does not answer, there is no known work. */
const workOf = ({ servers, awaited }: RoundOptions, live: LiveState): Promise<ReadonlyMap<string, number>> =>
  servers.work({ areJobsMissing: live.done() < awaited }).catch(() => new Map());

/** Waits until all work is done, or until nothing has happened for a long time. */
async function untilDone(
  options: RoundOptions,
  { copies, live, undone }: Pick<Playing, "copies" | "live" | "undone">,
): Promise<"drained" | "gave-up"> {
  const { plan, round, servers, signal, awaited, patienceMs, openEndMs } = options;
  const isOpenEnd = plan.work.from === "program";
  const startedMs = performance.now();
  const firstEffectLimitMs = FIRST_EFFECT_LIMIT_MS * slowdown();
  const isSure = () => servers.node.owned && live.done() >= awaited;
  let least = Number.POSITIVE_INFINITY;
  let movedMs = startedMs;
  while (!signal.aborted) {
    const now = performance.now();
    const depth = [...(await workOf(options, live)).values()].reduce((sum, count) => sum + count, 0);
    // If copies only put a job back again and again, this is no progress.
    if (depth < least) movedMs = now;
    least = Math.min(least, depth);
    const idleMs = now - Math.max(movedMs, live.lastMs());
    if (live.figures.effects() === 0 && now - startedMs > firstEffectLimitMs && !live.hasWork()) {
      // The copies worked in the calm round, and now they do nothing.
      if (round > 1 && (depth > 0 || plan.work.from !== "command")) return "gave-up";
      throw silence(options, copies, depth);
    }
    if (isOpenEnd) {
      if (now - startedMs > openEndMs && live.figures.effects() > 0) return "drained";
    } else if (live.figures.effects() > 0 && idleMs > (isSure() ? live.settleMs() : patienceMs)) {
      // Wait longer for a slow job, but not for jobs that are still in Redis: for these, the run can skip an hour.
      const isAtWork = round === 1 && idleMs < LONG_JOB_MS && (live.hasWork() || (depth === 0 && undone().length > 0));
      if (depth === 0 && !live.hasWork() && !isAtWork) return "drained";
      if (idleMs > patienceMs && !isAtWork) return "gave-up";
    }
    await sleepUnlessAborted(LOOK_EVERY_MS, signal);
  }
  return "gave-up";
}

/** The variables with the address of Redis, for the copies and for the commands that add jobs. */
function addressVariables({
  host,
  port,
  username,
  password,
  db,
}: AppServers["node"]["direct"]): Record<string, string> {
  const login = password === undefined ? "" : `${username ?? ""}:${encodeURIComponent(password)}@`;
  return {
    REDIS_URL: `redis://${login}${host}:${port}${db === 0 ? "" : `/${db}`}`,
    REDIS_HOST: host,
    REDIS_PORT: String(port),
    ...(password === undefined ? {} : { REDIS_PASSWORD: password }),
  };
}

function start(options: RoundOptions, journal: Journal, effects: EffectWatch, live: LiveState): Copies {
  const { plan, supervisor, cwd, environment, servers, folder, round, onLine } = options;
  const logs = join(folder, "output");
  mkdirSync(logs, { recursive: true });
  return startCopies({
    logOf: (worker) => join(logs, `${round === 1 ? "calm" : "trouble"}-worker-${worker}.log`),
    supervisor,
    journal,
    cwd,
    workers: plan.workers,
    hasWorked: () => (servers.connected.size > 0 && live.figures.effects() > 0) || round > 1,
    programOf(worker) {
      const address = addressVariables(servers.addressOf(worker));
      const places: Record<string, string> = {
        url: address.REDIS_URL ?? "",
        host: address.REDIS_HOST ?? "",
        port: address.REDIS_PORT ?? "",
        worker: String(worker),
        effects: effects.urlOf(worker) ?? "",
      };
      const fill = (text: string) =>
        text.replace(/\{(url|host|port|worker|effects)\}/g, (_, place: string) => places[place] ?? "");
      const own = Object.entries(plan.env).map(([name, value]) => [name, fill(value)]);
      const env = {
        ...environment,
        // Otherwise Python collects its output before it writes it to a pipe. The output would be lost when the process is killed.
        PYTHONUNBUFFERED: "1",
        ...address,
        ...servers.sourceOf(worker),
        ...(effects.urlOf(worker) === undefined ? {} : { EFFECTS_URL: effects.urlOf(worker) }),
        ...Object.fromEntries(own),
      };
      return { command: plan.command.map(fill), env };
    },
    onLine(worker, line) {
      onLine?.(worker, line);
      effects.read(worker, line);
    },
  });
}

const WHERE_REDIS_IS =
  "Its address is in REDIS_URL, REDIS_HOST and REDIS_PORT. If the program reads another variable: --env 'NAME={url}'.";

async function untilConnected(
  { servers, signal, plan }: RoundOptions,
  copies: Copies,
  hasWorked: () => boolean,
): Promise<void> {
  const limitMs = CONNECT_LIMIT_MS * slowdown();
  const deadline = performance.now() + limitMs;
  /** Since when the program has done jobs without this Redis. */
  let aloneSinceMs: number | undefined;
  // Copy 0 stands for a connection whose copy is not known. All copies share one port, and this system does not say whose connection it is.
  while (!signal.aborted && servers.connected.size < plan.workers && !servers.connected.has(0)) {
    if (servers.connected.size > 0 || !hasWorked()) aloneSinceMs = undefined;
    else aloneSinceMs ??= performance.now();
    if (aloneSinceMs !== undefined && performance.now() > aloneSinceMs + PROXY_DELAY_MS * slowdown()) {
      throw new UsageError(
        `${plan.command.join(" ")} did a job before it connected to the Redis of this run. So it uses another Redis, or none, and was ended. ` +
          `${WHERE_REDIS_IS}${quotedLines(copies.lastLines())}`,
        { code: "OTHER_REDIS" },
      );
    }
    if (performance.now() > deadline) {
      if (servers.connected.size > 0) return;
      throw new UsageError(
        `${plan.command.join(" ")} has not connected to Redis within ${Math.round(limitMs / 1000)} s. ${WHERE_REDIS_IS} ` +
          `${servers.isUsualPortTaken ? "Another program listens at port 6379. If yours always uses this port, end the other one. " : ""}` +
          `If it always uses another port: --listen PORT.${quotedLines(copies.lastLines())}`,
        { code: "NEVER_CONNECTED" },
      );
    }
    await sleepUnlessAborted(LOOK_EVERY_MS, signal);
  }
}

function silence({ plan, servers, round }: RoundOptions, copies: Copies, depth: number): UsageError {
  const { effects } = plan;
  if (round > 1) {
    return new UsageError(
      "The same jobs were added again for the second round, but none of them had an effect. The program probably remembers them, for example in a database. " +
        "Let the command that adds the jobs empty this database first. Or give each job a new number: --start 'node enqueue.js {id}'." +
        quotedLines(copies.lastLines()),
      { code: "JOBS_KNOWN" },
    );
  }
  const wrote = copies.lastLines().length > 0;
  const heldBack =
    " The program wrote nothing. Perhaps it collects its output, as most languages do when it does not go to a terminal. Let it write each line at once (in Ruby: $stdout.sync = true).";
  const what =
    effects.in === "requests"
      ? "No request came. The variable EFFECTS_URL has the address. If the program reads another variable, set it: --env 'NAME={effects}'."
      : effects.in === "file" && !existsSync(effects.path)
        ? `There is no file ${effects.path}. The program writes to another file, or to none.`
        : `No line of ${effects.in === "output" ? "the output" : effects.path} matched ${effects.pattern}.`;
  const noJobs =
    "command" in plan.work ? `"${plan.work.command}" added none to the Redis in REDIS_URL` : "there were none";
  const why = !servers.node.owned
    ? ""
    : depth > 0
      ? ` Jobs wait in Redis (${depth}), but no copy takes them. Check that the program uses this queue.`
      : ` No jobs wait in Redis: either the program did them, or ${noJobs}.`;
  const output = wrote ? quotedLines(copies.lastLines()) : effects.in === "output" ? heldBack : "";
  return new UsageError(`${what}${why}${output}`, { code: "NO_EFFECTS" });
}
