import { setMaxListeners } from "node:events";
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { TopologyName } from "../contracts/fault.ts";
import type { FaultDetail } from "../contracts/history.ts";
import { UsageError } from "../core/errors.ts";
import { endForeign, type Supervisor } from "../core/supervisor/parent.ts";
import { sleepUnlessAborted, unlessAborted } from "../core/waiting.ts";
import { type Journal, journalPath, openJournal } from "../history/journal.ts";
import { type Balancer, connectTo, startBalancer } from "./http.ts";
import { liveState } from "./live-state.ts";
import { createLoad, type Load } from "./load.ts";
import { watchMachine } from "./machine.ts";
import { createMoments } from "./moments.ts";
import { ARM, type Observation, type Observed, observeRound } from "./observe-round.ts";
import { servesHttp } from "./plan.ts";
import { countOf, openWork } from "./recovery.ts";
import { type Environment, outputFile, quotedLines, runCommand, type Shell } from "./shell.ts";
import { LOOK_EVERY_MS, type Stage, type Step, slowdown, until } from "./stage.ts";
import { startWorkers, type Workers } from "./workers.ts";

export interface RoundOptions
  extends Pick<Observed, "plan" | "round" | "servers" | "startedAtMonotonicNs" | "study" | "profile" | "nameOfScript"> {
  topology: TopologyName;
  /** A free port for each worker, if the program serves HTTP. */
  freePorts: readonly number[];
  /** All jobs of a run have different numbers. */
  nextId(): number;
  /** Whether the producer wrote to Redis in the calm round. */
  producerUsesRedis: boolean;
  supervisor: Supervisor;
  folder: string;
  temporaryFolder: string;
  cwd: string;
  environment: Environment;
  /** Shows what the workers write. */
  onLine?: ((worker: number, line: string) => void) | undefined;
  onPhase(phase: RoundPhase): void;
  signal: AbortSignal;
}

export interface RoundPhase {
  step: Step;
  activity: string;
  effects(): number;
  repeated(): number;
  activeFaults(): readonly string[];
}

interface PlayedRound {
  /** How many of the steps were played. */
  steps: number;
  outcome: Awaited<ReturnType<Step["play"]>>;
  idleKinds: ReadonlySet<string>;
  producerUsesRedis: boolean;
  isProducerProxied: boolean;
}

/** How long a worker may take to connect to Redis, or to listen, on an idle machine, ms. */
const CONNECT_LIMIT_MS = 30_000;
/** After this time, the calm round adds jobs even if a worker has not connected, ms. */
const CONNECT_SOON_MS = 5_000;
/** A worker that has sent no new kind of command for this long has started, ms. */
const STARTED_MS = 400;
/** How long a worker has to end its jobs after SIGTERM at the end of a round, ms. */
const END_GRACE_MS = 10_000;
/** The proxy may report a connection this long after the program has reported its first job, ms. */
const PROXY_DELAY_MS = 200;
const CHECK_LIMIT_MS = 300_000;
/** A request of the run waits this long for its answer, or three times as long as the slowest job, ms. */
const REQUEST_TIMEOUT_MS = { calm: 60_000, least: 5_000 };

/**
 * Starts new workers on an empty Redis, and plays the first step, and those after it that may share its round. Then runs the user's check, and
 * ends the workers. The journal has what happened.
 * @throws UsageError if the program cannot be tested. The message says why.
 */
export async function playRound(options: RoundOptions, steps: readonly [Step, ...Step[]]): Promise<PlayedRound> {
  const { plan, round, profile, folder, servers, supervisor, cwd, startedAtMonotonicNs } = options;
  const [first] = steps;
  await servers.empty();
  const file = journalPath(folder, round, 0, "app");
  const journal = openJournal({ file, startedAtMonotonicNs, round, arm: ARM, worker: 0 });
  const over = new AbortController();
  const signal = AbortSignal.any([options.signal, over.signal]);
  // Every fault and every command that adds a job listens, and Node warns of a leak from the eleventh listener on.
  setMaxListeners(0, signal);
  const live = liveState({ now: journal.now, jobLocks: profile && new Set(profile.jobLocks.map(({ name }) => name)) });
  mkdirSync(join(folder, "output"), { recursive: true });
  const logOf = (who: string) => join("output", `${first.name}-${who}.log`);
  const producerOutput = "command" in plan.work ? outputFile(join(folder, logOf("start"))) : undefined;
  const machine = watchMachine(journal);
  let [workers, observation, balancer, load]: [Workers?, Observation?, Balancer?, Load?] = [];

  let stopWatchingSentinels: (() => void) | undefined;

  const variablesOf = (worker: number) => ({
    ...servers.variablesOf(worker),
    ...(observation?.effects.urlOf(worker) && { EFFECTS_URL: observation.effects.urlOf(worker) }),
    ...(plan.http && (worker === 0 ? { APP_URL: balancer?.url } : { PORT: String(options.freePorts[worker - 1]) })),
  });
  const programOf = (worker: number) => {
    const { env, fill } = environmentOf(options, worker, variablesOf(worker));
    return { command: plan.command.map(fill), env: { ...env, ...first.environmentOf?.(worker) } };
  };
  const shell = (): Shell => ({ supervisor, cwd, env: programOf(0).env });
  const ports = Array.from({ length: plan.workers }, (_, index) => Number(programOf(index + 1).env.PORT));
  const moments = createMoments({
    workers: () => workers?.all ?? [],
    async workInHand(worker) {
      await observation?.caughtUp();
      return live.workInHand(worker);
    },
  });
  try {
    const takesRequests = (worker: number) => workers?.isEnding(worker) === false;
    if (plan.http)
      balancer = await startBalancer({ ports, takesRequests, onAnswer: (one) => observation?.noteAnswer(one) });
    stopWatchingSentinels = await servers.topology.sentinelGroup?.onFailover(({ former }) =>
      recordFailover(journal, former),
    );
    const incarnationOf = (worker: number) => workers?.incarnationOf(worker) ?? 1;
    const seen = await observeRound({ ...options, shell: shell(), journal, live, moments, incarnationOf });
    observation = seen;
    workers = startWorkers({
      ...{ supervisor, journal, cwd, workers: plan.workers, programOf },
      logOf: (worker) => join(folder, logOf(`worker-${worker}`)),
      hasWorked: () =>
        round > 1 || (servers.connected.size > 0 && live.workedNs() > 0) || /^CROSSSLOT/.test(seen.lastError() ?? ""),
      onLine(worker, line) {
        options.onLine?.(worker, line);
        seen.readLine(worker, line);
      },
    });
    const isClient = () => servesHttp(plan) && !(profile ? options.producerUsesRedis : seen.producedNs() > 0);
    const slowestMs = Math.max(3 * (profile?.paceMs ?? 0), 2 * (plan.answerWithinMs ?? 0), REQUEST_TIMEOUT_MS.least);
    const adding = createLoad({
      ...{
        work: plan.work,
        nextId: options.nextId,
        isCalm: !profile,
        shell: shell(),
        journal,
        servers,
        signal,
        isClient,
      },
      onLine: (line) => producerOutput?.write(line),
      http: balancer && { balancer, timeoutMs: profile ? slowestMs : REQUEST_TIMEOUT_MS.calm },
      failedRequests: seen.failedRequests,
      producedNs: seen.producedNs,
    });
    load = adding;
    // A command may be run again only if it makes new jobs each time. Otherwise its jobs would look like repeats.
    const makesNewJobs = () =>
      live.done.size > 0 ? [...live.done].every((job) => !profile?.tally.done.has(job)) : isClient();
    let step = first;
    const stage: Stage = {
      ...{ plan, profile, servers, journal, live, workers, moments, startedAtMonotonicNs, signal, isClient, load },
      ...{
        topology: options.topology,
        observation,
        loadStartNs: 0,
        startupMs: 0,
        stalledMs: machine.stalledMs,
        faults: [],
        lostJobs: 0,
      },
      canAdd: () =>
        plan.work.from === "command"
          ? adding.calls === 0 || (adding.pending() === 0 && makesNewJobs())
          : plan.work.from !== "program",
      mark: (outcome, detail) => journal.record({ op: "round", phase: "info", outcome, detail }),
      show: (activity) =>
        options.onPhase({
          step,
          activity,
          ...live.figures,
          activeFaults: () => stage.faults.flatMap((active) => active()),
        }),
    };

    stage.show("starting the workers");
    const connected = untilConnected(stage);
    const broken = Promise.race([
      workers.broken,
      servers.broken,
      seen.broken,
      load.broken,
      connected.then(() => NEVER),
    ]);
    broken.catch(() => {});
    const played: Pick<PlayedRound, "steps" | "outcome"> = { steps: 0, outcome: "done" };
    const play = async () => {
      const startedMs = performance.now();
      await untilStarted(stage, connected, ports);
      stage.startupMs = performance.now() - startedMs;
      seen.startAdding();
      stage.loadStartNs = journal.now();
      stage.mark("load-start", {
        output: [
          ...ports.map((_, index) => `worker-${index + 1}`),
          ...(producerOutput ? ["start"] : []),
          ...(plan.check ? ["check"] : []),
        ].map(logOf),
      });
      do {
        step = steps[played.steps++] as Step;
        stage.mark("step", { name: step.name });
        stage.show("working");
        played.outcome = await step.play(stage);
        if (profile) await refuseKnownJobs(stage);
      } while (
        played.outcome === "done" &&
        step.sharesRound &&
        steps[played.steps]?.sharesRound &&
        (stage.canAdd() || plan.work.from === "program")
      );
      stage.mark("healed");
      await seen.effects.caughtUp();
      const left = [...(await openWork(stage, (countOf(stage)?.missing ?? 0) > 0)).keys()];
      stage.mark(played.outcome === "stuck" ? "gave-up" : "drained", {
        left,
        givenUp: await servers.stored.givenUp().catch(() => []),
      });
      if (plan.check !== undefined) await check(plan.check, stage, { ...options, shell: shell(), log: logOf("check") });
    };
    // If the run is interrupted, what it has recorded until now counts.
    await Promise.race([broken, unlessAborted(signal, play())]).catch((error: unknown) => {
      if (!signal.aborted) throw error;
    });

    stage.show("ending");
    over.abort();
    const graceMs = options.signal.aborted || played.outcome === "stuck" ? 1_000 : END_GRACE_MS;
    for (const worker of await workers.end(graceMs)) {
      if (graceMs === END_GRACE_MS)
        journal.record({ op: "worker", phase: "info", outcome: "killed", worker, detail: { ignoredSigterm: true } });
    }
    await seen.caughtUp();
    const producerUsesRedis = seen.producedNs() > 0;
    const { missing = 0, names = [] } = countOf(stage) ?? {};
    const undone = names.length > 0 ? names : missing > 0 || !profile ? seen.undone() : [];
    stage.mark("copies-ended", { undone: plan.work.from === "program" ? [] : undone.slice(0, 1_000) });
    seen.recordJobs(undone);
    return { ...played, idleKinds: seen.idleKinds, producerUsesRedis, isProducerProxied: servers.connected.has(0) };
  } finally {
    over.abort();
    machine.stop();
    stopWatchingSentinels?.();
    await Promise.all([workers?.close(), load?.close(), balancer?.close()]);
    await Promise.all([observation?.close(), producerOutput?.close()]);
    // A daemon of this round would take jobs of the next.
    endForeign(supervisor);
    journal.close();
  }
}

const NEVER = new Promise<never>(() => {});

/** The environment of a worker, or with `worker` 0 that of the user's commands. `fill` replaces `{url}` and the like in a text. */
function environmentOf({ plan, environment }: RoundOptions, worker: number, variables: Environment) {
  const {
    REDIS_URL: url,
    REDIS_HOST: host,
    REDIS_PORT: port,
    REDIS_SENTINELS: sentinels,
    EFFECTS_URL: effects,
  } = variables;
  const places: Environment = { url, host, port, sentinels, effects, worker: String(worker), http: variables.PORT };
  const fill = (text: string) =>
    text.replace(/\{(url|host|port|sentinels|worker|effects|http)\}/g, (_, place: string) => places[place] ?? "");
  const own = Object.entries(plan.env).map(([name, value]) => [name, fill(value)]);
  // Otherwise Python collects its output before it writes it to a pipe. The output would be lost when the process is killed.
  const env: Environment = { ...environment, PYTHONUNBUFFERED: "1", ...variables, ...Object.fromEntries(own) };
  return { env, fill };
}

/** Sentinels also promote a replica when a busy machine lets the primary wait. Such a failover loses writes, too. */
function recordFailover(journal: Journal, former: string): void {
  const effects = { server: "gone", takesKeys: "failover" } as const;
  const named = { id: `failover-${journal.now()}`, name: "sentinel-failover", target: former, params: {} };
  const detail: FaultDetail = { ...named, effects, action: "observed", plannedAtMs: null, lasts: false };
  journal.record({ op: "fault", phase: "info", outcome: "observed", detail: { ...detail } });
}

/** Runs the user's check. The workers still run, so that it can ask them. */
async function check(
  command: string,
  stage: Stage,
  at: { shell: Shell; folder: string; temporaryFolder: string; log: string },
) {
  stage.show("checking");
  const file = join(at.temporaryFolder, "effects.ndjson");
  writeFileSync(file, stage.observation.effectLines().join(""));
  const output = outputFile(join(at.folder, at.log));
  const shell = { ...at.shell, env: { ...at.shell.env, EFFECTS_FILE: file } };
  const signal = AbortSignal.any([stage.signal, AbortSignal.timeout(CHECK_LIMIT_MS)]);
  const { failure, wasEnded, lastLines } = await runCommand(command, shell, { signal, onLine: output.write });
  await output.close();
  if (!stage.profile && /code 12[67]$/.test(failure ?? ""))
    throw new UsageError(`--check ${command} cannot be run.${quotedLines(lastLines)}`, { code: "BAD_VALUE" });
  stage.mark("check", { failure, wasEnded, lines: lastLines });
}

/** @throws UsageError if the workers take the jobs of a later round, and skip all of them */
async function refuseKnownJobs(stage: Stage): Promise<void> {
  const { plan, live, load, workers, servers } = stage;
  if (plan.work.from !== "command" || !plan.effects || load.batches === 0 || live.done.size > 0) return;
  if (!servers.node.owned || (await openWork(stage, false)).size > 0 || (await servers.stored.givenUp()).length > 0)
    return;
  throw new UsageError(
    "The same jobs were added again for the next round, but none of them had an effect. The program probably remembers them, for example in a database. " +
      "Let the command that adds the jobs empty this database first. Or give each job a new number: --start 'node enqueue.js {id}'." +
      quotedLines(workers.lastLines()),
    { code: "JOBS_KNOWN" },
  );
}

/** Waits until the workers are ready for jobs. */
async function untilStarted(stage: Stage, connected: Promise<void>, ports: readonly number[]): Promise<void> {
  const { plan, profile, observation, workers, signal } = stage;
  const listens = async (port: number) => port > 0 && port < 65_536 && (await connectTo(port))?.destroy();
  const allListen = async () => (await Promise.all(ports.map(listens))).every(Boolean);
  if (
    servesHttp(plan) &&
    !(await until(signal, allListen, (plan.http ? CONNECT_LIMIT_MS : CONNECT_SOON_MS) * slowdown())) &&
    plan.http
  ) {
    throw new UsageError(
      `${plan.command.join(" ")} does not listen at the port in the variable PORT. If it reads another variable: --env 'NAME={http}'.${quotedLines(workers.lastLines())}`,
      { code: "NEVER_CONNECTED" },
    );
  }
  // Some programs connect only when they have a job, which may come from elsewhere.
  const isEager = profile !== undefined && profile.asks.size > 0;
  await Promise.race([
    connected,
    sleepUnlessAborted((isEager ? CONNECT_LIMIT_MS : CONNECT_SOON_MS) * slowdown(), signal),
  ]);
  for (let kinds = -1, tries = 0; kinds < observation.idleKinds.size && tries < 10; tries++) {
    kinds = observation.idleKinds.size;
    await sleepUnlessAborted(STARTED_MS * slowdown(), signal);
  }
}

const WHERE_REDIS_IS =
  "Its address is in REDIS_URL, REDIS_HOST and REDIS_PORT. If the program reads another variable: --env 'NAME={url}'.";

async function untilConnected({ servers, signal, plan, workers, observation }: Stage): Promise<void> {
  const limitMs = CONNECT_LIMIT_MS * slowdown();
  const deadline = performance.now() + limitMs;
  /** Since when the program has done jobs without this Redis. */
  let aloneSinceMs: number | undefined;
  // Worker 0 stands for a connection whose worker is not known. All workers share one port, and this system does not say whose connection it is.
  while (!signal.aborted && servers.connected.size < plan.workers && !servers.connected.has(0)) {
    if (servers.connected.size > 0 || !observation.hadEffects()) aloneSinceMs = undefined;
    else aloneSinceMs ??= performance.now();
    if (aloneSinceMs !== undefined && performance.now() > aloneSinceMs + PROXY_DELAY_MS * slowdown()) {
      throw new UsageError(
        `${plan.command.join(" ")} did a job before it connected to the Redis of this run. So it uses another Redis, or none, and was ended. ` +
          `${WHERE_REDIS_IS}${quotedLines(workers.lastLines())}`,
        { code: "OTHER_REDIS" },
      );
    }
    if (performance.now() > deadline) {
      if (servers.connected.size > 0) return;
      throw new UsageError(
        `${plan.command.join(" ")} has not connected to Redis within ${Math.round(limitMs / 1000)} s. ${WHERE_REDIS_IS} ` +
          `${servers.isUsualPortTaken ? "Another program listens at port 6379. If yours always uses this port, end the other one. " : ""}` +
          `If it always uses another port: --listen PORT.${quotedLines(workers.lastLines())}`,
        { code: "NEVER_CONNECTED" },
      );
    }
    await sleepUnlessAborted(LOOK_EVERY_MS, signal);
  }
}
