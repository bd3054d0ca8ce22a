// Starts the service's processes, tracks which of them serve HTTP, and detects when they are idle.

import { mkdirSync } from "node:fs";
import { join } from "node:path";
import { setImmediate as nextTurn, setTimeout as sleep } from "node:timers/promises";
import { groupBy } from "../../core/collections.ts";
import { formatDurationMs } from "../../core/config/units.ts";
import { TIMEOUT_MESSAGE_PATTERN, UsageError } from "../../core/errors.ts";
import { listListeningPorts } from "../../core/open-files.ts";
import {
  hasProcFileSystem,
  hasRunnableThread,
  isProcessTreeRunnable,
  processorTimeMs,
} from "../../core/process-state.ts";
import type { Supervisor } from "../../core/supervisor/parent.ts";
import { descendantsOf, identifyProcess } from "../../core/supervisor/process-identity.ts";
import { findUserCodeLocation, listSourceMappedStackFrames } from "../../traffic/places/places.ts";
import { measureSlowdown } from "../clock.ts";
import { connectTo } from "../http.ts";
import type { MovedClock } from "../moved-clock.ts";
import { type AppPlan, listRoles } from "../plan.ts";
import type { ProgramOptions } from "../program.ts";
import { findLastError, quotable, quotedLines } from "../shell.ts";
import { startWorkers, type Workers } from "../workers.ts";
import type { SendingProcess, TrafficProxy } from "./traffic.ts";

export interface ServiceProcess extends SendingProcess {
  worker: number;
  port: number;
  /** The address on which the process listens. Undefined for workers without an HTTP server. */
  host?: string | undefined;
  /** The number of unexpected exits since the process was last ready. */
  ends: number;
  /** The process tree at start-up. The first pid may be a wrapper such as npm. */
  pids?: number[];
  runner?: Workers;
}

export interface ProcessOptions {
  plan: AppPlan;
  supervisor: Supervisor;
  cwd: string;
  /** The folder for each process's log file. */
  outputFolder: string;
  traffic: TrafficProxy;
  /** A fake wall clock for the processes. If absent, they use the system clock. */
  clock?: MovedClock | undefined;
  signal: AbortSignal;
  onLine?: ((name: string, line: string) => void) | undefined;
  fail(error: unknown): void;
}

type LaunchOptions = Pick<ProgramOptions, "command" | "env">;

/** Thrown if the service's start command fails the second time, for example because it also seeds the database. */
export class RestartFailedError extends UsageError {}

/** Thrown if the service ignores PORT, and listens on a port of its own. */
export class FixedPortError extends UsageError {
  readonly port: number;

  constructor(port: number) {
    super(`The service listens on port ${port} instead of the one in PORT.`, { code: "NEVER_CONNECTED" });
    this.port = port;
  }
}

const STARTUP_TIMEOUT_MS = 60_000;
/**
 * If a service listens on a port other than PORT, it must stay idle this long before that port is used, because a
 * metrics port may open before the real one.
 */
const FIXED_PORT_CONFIRM_MS = 15_000;
const FIXED_PORT_POLL_MS = 1_000;
/**
 * How long a new process must be idle before it counts as started. A worker that opens no port needs longer, because
 * idleness is the only sign that it is ready.
 */
const IDLE_TIME_UNTIL_READY_MS = { listening: 100, polling: 300, silent: 1_500 };
/** The maximum wait for idleness, because a service that polls in a tight loop never becomes idle. */
const MAX_WAIT_FOR_IDLE_MS = 3_000;
/** A service that prints more than this during one test run is assumed to be in an endless loop. */
const MAX_OUTPUT_CHARACTERS = 50e6;

const MAX_STACK_FRAMES = 10;

export class Processes {
  readonly members: ServiceProcess[];
  /** Descriptions of the unexpected process exits during the current test run. */
  crashes: string[] = [];
  /**
   * An explanation, set if a worker exited with a timeout error because Holdfast had paused it. Such an exit is not
   * reported as a crash.
   */
  pauseTimeout: string | undefined;
  /** The processor time that the slowest process took to start. */
  startCpuMs = 0;
  private readonly options: ProcessOptions;
  private printedCharacters = 0;
  private hasStarted = false;
  private turn = 0;

  constructor(options: ProcessOptions) {
    this.options = options;
    this.members = listRoles(options.plan).flatMap(
      ({ name: group = options.plan.http ? "server" : "worker", workers }) =>
        workers.map((worker, index) => {
          const member: ServiceProcess = {
            name: `${group}-${index + 1}`,
            group,
            worker,
            port: 0,
            isUp: false,
            ends: 0,
            kill() {
              member.isUp = false;
              void member.runner!.all[0]!.kill();
            },
          };
          return member;
        }),
    );
  }

  get servesRequests(): boolean {
    return this.options.plan.http === true;
  }

  get servers(): ServiceProcess[] {
    return this.members.filter(({ host }) => host !== undefined);
  }

  /** The service's processes that consume jobs and do not serve the tested HTTP requests. */
  get workers(): ServiceProcess[] {
    return this.members.filter(({ host }) => host === undefined || !this.options.plan.http);
  }

  /**
   * When a job is delivered twice, names the workers for one delivery: each role's first process gets the first, and
   * its last process the second.
   */
  listWorkerNames(delivery: "first" | "second" | "any"): string[] {
    const roles = [...groupBy(this.workers, ({ group }) => group).values()];
    const ranges = { first: [0, 1], second: [-1], any: [] };
    return roles.flatMap((members) => members.slice(...ranges[delivery])).map(({ name }) => name);
  }

  /**
   * Starts the service.
   * @param mayMigrate whether the processes can reach a database. Those of one role then start sequentially, because
   * each may migrate it
   * @throws UsageError
   */
  async start(prepare: (member: ServiceProcess) => Promise<LaunchOptions>, mayMigrate: boolean): Promise<void> {
    mkdirSync(this.options.outputFolder, { recursive: true });
    const startInOrder = async (members: readonly ServiceProcess[]) => {
      for (const member of members) {
        this.launch(member, await prepare(member));
        await this.awaitUp(member);
        const times = await Promise.all(this.listPids([member]).map(processorTimeMs));
        this.startCpuMs = Math.max(
          this.startCpuMs,
          times.reduce((sum: number, ms = 0) => sum + ms, 0),
        );
      }
    };
    const sequences = groupBy(this.members, ({ group, name }) => (mayMigrate ? group : name));
    await Promise.all([...sequences.values()].map(startInOrder));
    this.hasStarted = true;
  }

  private launch(member: ServiceProcess, launch: LaunchOptions): void {
    const { plan, supervisor, cwd, outputFolder, traffic, onLine, fail, signal } = this.options;
    const { name } = member;
    signal.throwIfAborted();
    member.port = Number(launch.env.PORT);
    // A queue worker need not listen, so its PORT may mean something else, such as the port of Redis.
    const peers = plan.http ? this.members.filter((other) => other !== member && other.group === member.group) : [];
    if (peers.some(({ port }) => port === member.port))
      throw new UsageError(`Two processes cannot listen on port ${member.port}. With a fixed PORT, add --workers 1.`);
    /** The frames of the last stack trace that the process has printed. */
    let frames: string[] = [];
    let isInStack = false;
    member.runner = startWorkers({
      supervisor,
      cwd,
      workers: 1,
      programOf: () => ({ ...launch, env: this.options.clock?.applyTo(launch.env) ?? launch.env }),
      logOf: () => join(outputFolder, `${name}.log`),
      hasWorked: () => this.hasStarted,
      onLine: (_, line) => {
        onLine?.(name, line);
        const isFrame = /^\s+at /.test(line);
        if (isFrame) frames = [...(isInStack ? frames : []), line].slice(0, MAX_STACK_FRAMES);
        isInStack = isFrame;
        this.printedCharacters += line.length + 1;
        if (this.printedCharacters < MAX_OUTPUT_CHARACTERS || signal.aborted) return;
        const problem = `${name} has printed more than ${MAX_OUTPUT_CHARACTERS / 1e6} MB within one schedule. Look for a loop, or lower its log level.`;
        fail(new UsageError(problem + quotedLines(member.runner!.lastLines())));
      },
      recorder: {
        noteStart() {},
        noteWorker() {},
        noteEnd: (_worker, _incarnation, { wasAsked, code, signal: endedBy, lastLines }) => {
          member.isUp = false;
          if (wasAsked) return;
          member.ends += 1;
          const error = findLastError(lastLines) ?? quotable(lastLines.at(-1) ?? "");
          const how = `ended with ${endedBy ?? `code ${code}`}${error ? `, after it printed: ${error}` : ""}`;
          if (traffic.wasPaused(name) && this.workers.includes(member) && TIMEOUT_MESSAGE_PATTERN.test(error))
            this.pauseTimeout = `Holdfast paused ${name} to control which worker gets the job, and the pause made it time out (${error}). Raise that timeout for this run.`;
          else this.crashes.push(`${member.group} ${how}`);
          const entry = traffic.addTimelineEntry(name, "life", how);
          // An older trace, such as that of a logged error, says nothing about a signal or a silent exit.
          const stack = findLastError(lastLines) && !endedBy ? frames.join("\n") : "";
          if (stack)
            Object.assign(entry, { place: findUserCodeLocation(stack), stack: listSourceMappedStackFrames(stack) });
          frames = [];
        },
      },
    });
    member.runner.broken.catch(fail);
  }

  private async awaitUp(member: ServiceProcess): Promise<void> {
    const { plan, signal, traffic } = this.options;
    const limitMs = plan.startWithinMs ?? STARTUP_TIMEOUT_MS * measureSlowdown();
    const endMs = performance.now() + limitMs;
    const mayBeSilent = () =>
      !plan.http || (this.servers.length > 0 && this.servers.every(({ group }) => group !== member.group));
    const quote = () => quotedLines(member.runner!.lastLines());
    const checkOtherPort = this.watchForFixedPort(member);
    for (let hasBeenIdle = false; ; await sleep(10, undefined, { signal })) {
      const socket = member.runner!.isEnding(1) ? undefined : await connectTo(member.port);
      if (socket) member.host = socket.remoteAddress;
      socket?.destroy();
      if (socket || hasBeenIdle) break;
      await checkOtherPort();
      if (member.ends > 1)
        throw new RestartFailedError(
          `${member.name} failed to restart. Its start command must work more than once.${quote()}`,
        );
      if (performance.now() > endMs)
        throw new UsageError(
          `${member.name} did not listen on the port given in PORT within ${formatDurationMs(limitMs)}. ` +
            `If it needs more time, raise --start-within. If it reads another variable, add --env 'NAME={http}'.${quote()}`,
          { code: "NEVER_CONNECTED" },
        );
      hasBeenIdle = mayBeSilent();
      const asksForJobs = () => !plan.http && traffic.isBlocked(member.name);
      const findIdleMs = () =>
        IDLE_TIME_UNTIL_READY_MS[!plan.http && traffic.hasPolled(member.name) ? "polling" : "silent"];
      for (let ms = 0; hasBeenIdle && ms < findIdleMs() && !asksForJobs(); ms += IDLE_TIME_UNTIL_READY_MS.listening)
        await this.waitUntilIdleFor(IDLE_TIME_UNTIL_READY_MS.listening, endMs);
    }
    // Wait until the process is idle, because many servers listen before they have loaded their code or run their
    // migrations.
    await this.waitUntilIdleFor(IDLE_TIME_UNTIL_READY_MS.listening, endMs);
    Object.assign(member, { isUp: true, ends: 0, pids: this.listPids([member]) });
  }

  /**
   * Returns a check to call while a process starts. It throws a FixedPortError once the process has settled on one port
   * that is not PORT.
   */
  private watchForFixedPort(member: ServiceProcess): () => Promise<void> {
    const { http, roles, env, startWithinMs } = this.options.plan;
    const canAdapt = http && !roles && !("PORT" in env) && !this.hasStarted;
    let idleMs = 0;
    let polledAtMs = performance.now();
    return async () => {
      if (!canAdapt || performance.now() < polledAtMs + FIXED_PORT_POLL_MS) return;
      polledAtMs = performance.now();
      const [port, ...others] = listListeningPorts(this.listPids([member]));
      if (port === undefined || port === member.port || others.length > 0 || !(await this.isIdle())) return;
      idleMs += FIXED_PORT_POLL_MS;
      if (idleMs >= Math.max(FIXED_PORT_CONFIRM_MS, (startWithinMs ?? 0) / 2)) throw new FixedPortError(port);
    };
  }

  /** Waits until the service is idle at two moments `idleMs` apart. */
  private async waitUntilIdleFor(idleMs: number, endMs: number): Promise<void> {
    do {
      await this.waitUntilIdle(endMs - performance.now());
      await sleep(idleMs, undefined, { signal: this.options.signal });
    } while (!(await this.isIdle()) && performance.now() < endMs);
  }

  /** Kills all of the service's processes, and waits until they have restarted. @throws RestartFailedError */
  async restartAll(): Promise<void> {
    for (const member of this.members) member.kill();
    await this.awaitAllUp();
  }

  /** Waits until every process that has exited is running again. @throws RestartFailedError */
  async awaitAllUp(): Promise<void> {
    // Find the processes that are down. Check their pids too, because a server's exit is reported only when its
    // wrapper, such as npm, has also exited.
    const down = this.members.filter(({ isUp, pids }) => !isUp || !pids!.every((pid) => identifyProcess(pid)));
    await Promise.all(down.map((member) => this.awaitUp(member)));
  }

  /**
   * Resets the crash and output tracking for a new test run. `turn` is the index of the process that gets the first
   * request.
   */
  beginSchedule(turn = 0): void {
    this.crashes = [];
    this.pauseTimeout = undefined;
    this.printedCharacters = 0;
    this.turn = turn;
  }

  /** The service's last output lines, for use in an error message. */
  quoteOutput(): string {
    const { name, runner } = this.servers[0] ?? this.members[0]!;
    const lines = runner!.lastLines();
    return lines.length > 0 ? `\n${name} may say why.${quotedLines(lines)}` : "";
  }

  nextServer(): ServiceProcess {
    const { servers } = this;
    return servers[this.turn++ % servers.length]!;
  }

  listPids(members: readonly ServiceProcess[] = this.members): number[] {
    const firsts = members.flatMap(({ runner }) => identifyProcess(runner?.pidOf(1) ?? -1) ?? []);
    return [...firsts, ...descendantsOf(firsts)].map(({ pid }) => pid);
  }

  /**
   * Whether no database command is pending and no thread of the service is runnable. Unlike a period of silence, this
   * is reliable on a busy machine.
   */
  async isIdle(): Promise<boolean> {
    const { traffic } = this.options;
    // Check for pending database commands first, because scanning /proc blocks the event loop, and so delays the
    // database proxy.
    if (traffic.hasPendingCommand()) return false;
    // Also check the pids recorded at start-up, because an exiting process disappears from the process tree while its
    // threads still hold its port.
    const known = this.members.flatMap(({ pids = [], runner }) => [...pids, ...[runner?.pidOf(1) ?? []].flat()]);
    const pids = [...new Set([...(hasProcFileSystem() ? this.listPids() : []), ...known])];
    const isComputing = () => (hasProcFileSystem() ? pids.some(hasRunnableThread) : isProcessTreeRunnable(pids));
    const { packetCount } = traffic;
    // Check twice that no thread is running. Threads are inspected one by one, so a single pass can miss work that
    // moves from one thread to another.
    for (let scan = 0; scan < 2; scan++) {
      if (traffic.hasPendingCommand() || (await isComputing())) return false;
      await nextTurn();
      await nextTurn();
    }
    return traffic.packetCount === packetCount;
  }

  async waitUntilIdle(maxMs = MAX_WAIT_FOR_IDLE_MS * measureSlowdown(), isFutile = async () => false): Promise<void> {
    const startMs = performance.now();
    for (
      let waitedMs = 0;
      !(await this.isIdle()) && waitedMs < maxMs && !(await isFutile());
      waitedMs = performance.now() - startMs
    )
      await sleep(Math.min(50, 1 + waitedMs / 5), undefined, { signal: this.options.signal });
  }

  /** Kills every process, runs `meanwhile`, and starts new processes without waiting for them. */
  async crashAll(meanwhile: () => Promise<void>, [first, ...others] = this.members): Promise<void> {
    await (first ? first.runner!.crash(() => this.crashAll(meanwhile, others)) : meanwhile());
  }

  async close(): Promise<void> {
    await Promise.all(this.members.map(({ runner }) => runner?.end(SHUTDOWN_GRACE_MS).then(runner.close)));
  }
}

/** How long a process gets to shut down, so that it can remove files such as its pid file. */
const SHUTDOWN_GRACE_MS = 500;
