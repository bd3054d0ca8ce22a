import { createWriteStream } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { messageOf, UsageError } from "../core/errors.ts";
import { blankSecrets } from "../core/secrets.ts";
import type { Supervisor } from "../core/supervisor/parent.ts";
import { type FaultWorker, nowNs } from "../faults/fault.ts";
import type { Journal } from "../history/journal.ts";
import { type Program, type ProgramExit, type ProgramOptions, startProgram } from "./program.ts";

interface CopiesOptions {
  supervisor: Supervisor;
  journal: Journal;
  cwd: string;
  workers: number;
  programOf(worker: number): Pick<ProgramOptions, "command" | "env">;
  /** The file in which the output of a copy is kept. */
  logOf(worker: number): string;
  onLine(worker: number, line: string): void;
  /** Whether the program has done any work yet. A program that ends before that cannot be tested. */
  hasWorked(): boolean;
}

/** The copies of the program under test. If a copy ends, it is started again, as in a deployment. */
export interface Copies {
  /** The copies, as faults see them. */
  readonly workers: readonly FaultWorker[];
  incarnationOf(worker: number): number;
  /** The last lines of the copy that has written last. */
  lastLines(): readonly string[];
  /** Ends all copies, and starts them again. `meanwhile` runs in between, while no copy has a job. */
  restart(graceMs: number, meanwhile: () => Promise<void>): Promise<void>;
  /** Ends all copies. Returns the numbers of the copies that did not end in time, and were killed. */
  end(graceMs: number): Promise<number[]>;
  kill(): void;
  /** Rejects if the program cannot be started, or ends before it has done any work. */
  readonly broken: Promise<never>;
}

const RESTART_AFTER_MS = 300;
/** If a copy ends sooner than this, in ms, the next start waits twice as long as the last one. For example, Redis may not answer. */
const SOON_MS = 3_000;
const LONGEST_RESTART_MS = 5_000;
const KEPT_LINES = 8;
const LONGEST_LINE = 200;

interface Copy {
  worker: number;
  incarnation: number;
  program: Program;
  startedMs: number;
  /** True: the run ends this copy on purpose. */
  isMeantToEnd: boolean;
}

export function startCopies(options: CopiesOptions): Copies {
  const { supervisor, journal, cwd, workers: count, programOf, logOf, onLine, hasWorked } = options;
  const copies = new Map<number, Copy>();
  const linesOf = new Map<number, string[]>();
  let lastWriter = 1;
  const keepers = Array.from({ length: count }, (_, index) => lineKeeper(logOf(index + 1)));
  let isEnding = false;
  let restartAfterMs = RESTART_AFTER_MS;
  let breakWith: (error: Error) => void = () => {};
  const broken = new Promise<never>((_, reject) => {
    breakWith = reject;
  });
  broken.catch(() => {});

  const record = ({ worker, incarnation }: Copy, outcome: string, detail: Record<string, unknown>) =>
    journal.record({ op: "worker", phase: "info", outcome, worker, incarnation, detail });

  function start(worker: number, incarnation: number): Copy {
    const lines: string[] = [];
    linesOf.set(worker, lines);
    const program = startProgram({
      ...programOf(worker),
      supervisor,
      cwd,
      onLine(line) {
        lastWriter = worker;
        // The program may print its environment, which has the password of Redis.
        const kept = blankSecrets(line);
        keepLine(lines, kept);
        keepers[worker - 1]?.(kept);
        onLine(worker, line);
      },
    });
    const copy: Copy = { worker, incarnation, program, startedMs: performance.now(), isMeantToEnd: false };
    copies.set(worker, copy);
    record(copy, "started", { pid: program.pid ?? null });
    void program.exited.then((exit) => ended(copy, exit));
    return copy;
  }

  function ended(copy: Copy, exit: ProgramExit): void {
    const { code, signal } = exit;
    const isPlanned = copy.isMeantToEnd || isEnding;
    const lines = linesOf.get(copy.worker) ?? [];
    record(copy, isPlanned ? "exited" : "crashed", {
      code,
      signal,
      planned: isPlanned,
      lastError: isPlanned ? undefined : lastErrorIn(lines),
    });
    if (isPlanned) return;
    const livedMs = performance.now() - copy.startedMs;
    if (exit.error || !hasWorked()) {
      breakWith(refusal(programOf(copy.worker).command, exit, livedMs, lines));
      return;
    }
    restartAfterMs = livedMs < SOON_MS ? Math.min(2 * restartAfterMs, LONGEST_RESTART_MS) : RESTART_AFTER_MS;
    void sleep(restartAfterMs).then(() => {
      if (!isEnding && copies.get(copy.worker) === copy) start(copy.worker, copy.incarnation + 1);
    });
  }

  const copyOf = (worker: number): Copy => {
    const copy = copies.get(worker);
    if (!copy) throw new Error(`there is no copy ${worker}`);
    return copy;
  };

  /** Ends a copy on purpose, and starts it again. */
  async function replace(worker: number, outcome: string, end: (program: Program) => unknown): Promise<bigint> {
    const copy = copyOf(worker);
    copy.isMeantToEnd = true;
    const atNs = nowNs();
    record(copy, outcome, {});
    await end(copy.program);
    await copy.program.exited;
    // Two faults may end the same copy. Only one of them starts it again.
    if (!isEnding && copies.get(worker) === copy) start(worker, copy.incarnation + 1);
    return atNs;
  }

  for (let worker = 1; worker <= count; worker++) start(worker, 1);
  return {
    broken,
    workers: [...copies.keys()].map((worker) => ({
      name: `worker:${worker}`,
      stop: () => copyOf(worker).program.stop(),
      resume: async () => copyOf(worker).program.resume(),
      kill: () => replace(worker, "killed", (program) => program.kill()),
      terminate: (graceMs) => replace(worker, "stopping", (program) => program.end(graceMs)),
      setClock: refuseInside,
      setCpuLoad: refuseInside,
      block: refuseInside,
    })),
    incarnationOf: (worker) => copies.get(worker)?.incarnation ?? 1,
    lastLines: () => linesOf.get(lastWriter) ?? [],
    async restart(graceMs, meanwhile) {
      const all = [...copies.values()];
      await Promise.all(
        all.map((copy) => {
          copy.isMeantToEnd = true;
          record(copy, "stopping", {});
          return copy.program.end(graceMs);
        }),
      );
      await meanwhile();
      if (!isEnding) for (const { worker, incarnation } of all) start(worker, incarnation + 1);
    },
    async end(graceMs) {
      isEnding = true;
      const ends = await Promise.all([...copies.values()].map(({ program }) => program.end(graceMs)));
      return [...copies.keys()].filter((_, index) => !ends[index]);
    },
    kill() {
      isEnding = true;
      for (const { program } of copies.values()) program.kill();
    },
  };
}

const KEPT_CHARACTERS = 20e6;

/** Writes lines to a file. It stops after `KEPT_CHARACTERS`, so that the disk does not fill up. */
function lineKeeper(path: string): (line: string) => void {
  const file = createWriteStream(path);
  // A full disk is reported by the journal, which is on the same disk.
  file.on("error", () => {});
  let left = KEPT_CHARACTERS;
  return (line) => {
    if (left <= 0) return;
    left -= line.length;
    file.write(left > 0 ? `${line}\n` : "Later lines were not kept: there were too many.\n");
  };
}

/** For faults that act inside a worker. Never called, because a plan with such a fault is refused. */
const refuseInside = () => Promise.reject(new Error("this fault works only with the workers of Holdfast"));

function refusal(
  command: readonly string[],
  { code, signal, error }: ProgramExit,
  livedMs: number,
  lines: readonly string[],
) {
  const name = command.join(" ");
  if (error) {
    return new UsageError(
      `${name} cannot be started: ${messageOf(error)}. Check the path. It is relative to this folder.`,
      {
        code: "PROGRAM_NOT_STARTED",
        cause: error,
      },
    );
  }
  const how = signal ? `was ended by ${signal}` : `ended by itself with code ${code}`;
  const advice =
    code === 0
      ? "A worker has to stay: if it goes into the background, start it in the foreground."
      : "Start it by hand to see whether it works without the harness.";
  return new UsageError(
    `${name} ${how} after ${(livedMs / 1000).toFixed(1)} s, before it had done any work. ${advice}${quotedLines(lines)}`,
    { code: "PROGRAM_ENDED" },
  );
}

/** Keeps the last lines. Stack frames are left out, because they would push out the error itself. */
export function keepLine(lines: string[], line: string): void {
  if (/^\s+(at|from) /.test(line)) return;
  lines.push(line);
  if (lines.length > KEPT_LINES) lines.shift();
}

/** The last line that names an error, or none. */
const lastErrorIn = (lines: readonly string[]): string | undefined =>
  lines
    .findLast((line) => /(Error|Exception)\b|fatal|panic/.test(line))
    ?.trim()
    .slice(0, LONGEST_LINE);

/** What a program wrote last, for messages. */
export function quotedLines(lines: readonly string[]): string {
  if (lines.length === 0) return " It wrote nothing.";
  return ` Its last lines:\n${lines.map((line) => `  ${line.slice(0, LONGEST_LINE)}`).join("\n")}`;
}
