import { setTimeout as sleep } from "node:timers/promises";
import { messageOf, UsageError } from "../core/errors.ts";
import type { Supervisor } from "../core/supervisor/parent.ts";
import { createFailureChannel } from "../core/waiting.ts";
import { type FaultWorker, nowNs } from "../faults/fault.ts";
import { type Program, type ProgramExit, type ProgramOptions, startProgram } from "./program.ts";
import type { Recorder } from "./record/recorder.ts";
import { keepLine, outputFile, quotedLines } from "./shell.ts";
import { STOP_GRACE_MS } from "./stops.ts";

interface WorkersOptions {
  supervisor: Supervisor;
  recorder: Pick<Recorder, "noteStart" | "noteEnd" | "noteWorker">;
  cwd: string;
  workers: number;
  /** The workers that start only with `startLate`. */
  late?: readonly number[] | undefined;
  programOf(worker: number): Pick<ProgramOptions, "command" | "env">;
  /** The file in which the output of a worker is kept. */
  logOf(worker: number): string;
  onLine(worker: number, line: string): void;
  /** Whether the program has done any work yet. A program that ends before that cannot be tested. */
  hasWorked(): boolean;
}

/** The processes of the program under test. If one ends, it is started again, as in a deployment. */
export interface Workers {
  /** The workers, as faults see them. */
  readonly all: readonly FaultWorker[];
  /** The workers that have not been started yet. */
  listLate(): number[];
  startLate(): void;
  pidOf(worker: number): number | undefined;
  /** True from the moment at which the run tells a worker to end, until its next process starts. */
  isEnding(worker: number): boolean;
  /** The last lines of the worker that has written last. */
  lastLines(): readonly string[];
  /** Ends all workers, and starts them again. `meanwhile` runs in between, while no worker has a job. */
  restart(meanwhile?: () => Promise<void>): Promise<void>;
  /** Like `restart`, but with SIGKILL. */
  crash(meanwhile: () => Promise<void>): Promise<void>;
  /** Stops all workers as a deployment does, but leaves it to `restart` or `crash` to start the next ones. */
  shutDown(): Promise<unknown>;
  /** Stops all workers for good, as a deployment does. Resolves with false if one outlasted its grace. */
  stop(): Promise<boolean>;
  /**
   * Clears the workers away when nothing is judged any more. One that needs longer than this is killed, and not blamed.
   */
  end(withinMs: number): Promise<void>;
  /** Kills what is left, and closes the files with the output. */
  close(): Promise<void>;
  /** Rejects if the program cannot be started, or ends before it has done any work. */
  readonly broken: Promise<never>;
}

const RESTART_AFTER_MS = 300;
/**
 * If a worker ends sooner than this, in ms, the next start waits twice as long as the last one. For example, Redis may
 * not answer.
 */
const CRASH_LOOP_MS = 3_000;
const MAX_RESTART_MS = 5_000;

interface Process {
  worker: number;
  incarnation: number;
  program: Program;
  startedMs: number;
  /** True if the run ends this process on purpose. */
  isMeantToEnd: boolean;
}

export function startWorkers(options: WorkersOptions): Workers {
  const { supervisor, recorder, cwd, workers: count, programOf, logOf, onLine, hasWorked } = options;
  const processes = new Map<number, Process>();
  const linesOf = new Map<number, string[]>();
  let lastWriter = 1;
  const files = Array.from({ length: count }, (_, index) => outputFile(logOf(index + 1)));
  let isOver = false;
  let restartAfterMs = RESTART_AFTER_MS;
  const { broken, breakWith } = createFailureChannel();

  function start(worker: number, incarnation: number): void {
    const lines: string[] = [];
    linesOf.set(worker, lines);
    const program = startProgram({
      ...programOf(worker),
      supervisor,
      cwd,
      onLine(line) {
        lastWriter = worker;
        keepLine(lines, line);
        files[worker - 1]?.write(line);
        onLine(worker, line);
      },
    });
    const started: Process = { worker, incarnation, program, startedMs: performance.now(), isMeantToEnd: false };
    processes.set(worker, started);
    recorder.noteStart(worker, incarnation, program.pid);
    void program.exited.then((exit) => ended(started, exit, lines));
  }

  function ended(one: Process, exit: ProgramExit, lines: readonly string[]): void {
    const { code, signal } = exit;
    const isPlanned = one.isMeantToEnd || isOver;
    recorder.noteEnd(one.worker, one.incarnation, { code, signal, wasAsked: isPlanned, lastLines: lines });
    if (isPlanned) return;
    const livedMs = performance.now() - one.startedMs;
    if (exit.error || !hasWorked()) {
      breakWith(refusal(programOf(one.worker).command, exit, livedMs, lines));
      return;
    }
    restartAfterMs = livedMs < CRASH_LOOP_MS ? Math.min(2 * restartAfterMs, MAX_RESTART_MS) : RESTART_AFTER_MS;
    void sleep(restartAfterMs).then(() => {
      if (!one.isMeantToEnd) startAfter(one);
    });
  }

  /** Two faults may end the same process. Only one of them starts the next. */
  function startAfter(one: Process): void {
    if (!isOver && processes.get(one.worker) === one) start(one.worker, one.incarnation + 1);
  }

  const processOf = (worker: number): Process => {
    const found = processes.get(worker);
    if (!found) throw new Error(`there is no worker ${worker}`);
    return found;
  };

  async function kill(one: Process): Promise<void> {
    one.isMeantToEnd = true;
    recorder.noteWorker(one.worker, "killed", {}, one.incarnation);
    one.program.kill();
    await one.program.exited;
  }

  /** Resolves with false if the process outlasted its grace, and was killed. */
  async function terminate(one: Process, graceMs: number): Promise<boolean> {
    one.isMeantToEnd = true;
    recorder.noteWorker(one.worker, "stopping", {}, one.incarnation);
    const isInTime = await one.program.end(graceMs);
    if (!isInTime) recorder.noteWorker(one.worker, "killed", { ignoredSigterm: true }, one.incarnation);
    return isInTime;
  }

  async function replace(worker: number, end: (one: Process) => Promise<unknown>): Promise<bigint> {
    const one = processOf(worker);
    const atNs = nowNs();
    await end(one);
    startAfter(one);
    return atNs;
  }

  async function replaceAll(end: (one: Process) => Promise<unknown>, meanwhile?: () => Promise<void>): Promise<void> {
    const all = [...processes.values()];
    await Promise.all(all.map(end));
    await meanwhile?.();
    for (const one of all) startAfter(one);
  }

  const numbers = files.map((_, index) => index + 1);
  const listLate = () => numbers.filter((worker) => !processes.has(worker));
  for (const worker of numbers) if (!options.late?.includes(worker)) start(worker, 1);
  return {
    broken,
    all: numbers.map((worker) => ({
      name: `worker:${worker}`,
      stop: () => processOf(worker).program.stop(),
      resume: async () => processOf(worker).program.resume(),
      kill: () => replace(worker, kill),
      terminate: (graceMs) => replace(worker, (one) => terminate(one, graceMs)),
      // The wrong clock is in the environment with which the process starts.
      async setClock() {},
      setCpuLoad: refuseInside,
      block: refuseInside,
    })),
    listLate,
    startLate() {
      if (!isOver) for (const worker of listLate()) start(worker, 1);
    },
    pidOf: (worker) => processes.get(worker)?.program.pid,
    isEnding: (worker) => processes.get(worker)?.isMeantToEnd ?? true,
    lastLines: () => linesOf.get(lastWriter) ?? [],
    restart: (meanwhile) => replaceAll((one) => terminate(one, STOP_GRACE_MS), meanwhile),
    crash: (meanwhile) => replaceAll(kill, meanwhile),
    shutDown: () => Promise.all([...processes.values()].map((one) => terminate(one, STOP_GRACE_MS))),
    async stop() {
      isOver = true;
      const ends = await Promise.all([...processes.values()].map((one) => terminate(one, STOP_GRACE_MS)));
      return ends.every((isInTime) => isInTime);
    },
    async end(withinMs) {
      isOver = true;
      for (const { worker, incarnation } of processes.values())
        recorder.noteWorker(worker, "stopping", {}, incarnation);
      await Promise.all([...processes.values()].map(({ program }) => program.end(withinMs)));
    },
    async close() {
      isOver = true;
      for (const { program } of processes.values()) program.kill();
      await Promise.all(files.map((file) => file.close()));
    },
  };
}

/** For faults that act inside a worker. Never called, because a plan with such a fault is refused. */
const refuseInside = () => Promise.reject(new Error("this fault works only with Holdfast's built-in workers"));

export const OWN_PORT_ADVICE =
  "Each worker must listen on its own PORT. If it reads another variable, add --env 'NAME={http}'. If no variable sets the port, add --workers 1 --env PORT=THAT_PORT.";

function refusal(
  command: readonly string[],
  { code, signal, error }: ProgramExit,
  livedMs: number,
  lines: readonly string[],
) {
  const name = command.join(" ");
  if (error) {
    return new UsageError(
      `${name} cannot be started: ${messageOf(error)}. Check the path, which is relative to the working folder.`,
      {
        code: "PROGRAM_NOT_STARTED",
        cause: error,
      },
    );
  }
  const how = signal ? `was ended by ${signal}` : `ended by itself with code ${code}`;
  const advice =
    code === 0
      ? "A worker must keep running: if it daemonizes, start it in the foreground."
      : lines.some((line) => /EADDRINUSE|address already in use/i.test(line))
        ? OWN_PORT_ADVICE
        : "Check its output. If it needs a file or a server outside the sandbox, add --allow-write or --allow-port.";
  return new UsageError(
    `${name} ${how} after ${(livedMs / 1000).toFixed(1)} s, before it had done any work. ${advice}${quotedLines(lines)}`,
    { code: "PROGRAM_ENDED" },
  );
}
