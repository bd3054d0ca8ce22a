import { createRequire } from "node:module";
import { join } from "node:path";
import { messageOf, UnavailableError, UsageError } from "../core/errors.ts";
import type { NodeAddress } from "../core/redis-url.ts";
import { type Supervisor, spawnForeign } from "../core/supervisor/parent.ts";
import { killGroupOf } from "../core/supervisor/process-identity.ts";
import { sleepUnlessAborted } from "../core/waiting.ts";
import type { Journal } from "../history/journal.ts";
import { clientOptions } from "../redis/topologies/external.ts";
import { keepLine, quotedLines } from "./copies.ts";
import type { Work } from "./plan.ts";
import { readLines } from "./program.ts";

interface WorkOptions {
  work: Work;
  /** How many jobs the run adds one by one. */
  jobs: number;
  /** The number of the first job. All jobs of a run have different numbers. */
  firstId: number;
  supervisor: Supervisor;
  cwd: string;
  /** The variables for the commands that add jobs. */
  env: Readonly<Record<string, string | undefined>>;
  journal: Journal;
  signal: AbortSignal;
  /** Is aborted at the end of the round. Commands that still run are then ended. */
  ended: AbortSignal;
  /** The Redis of the queue to which the run itself adds jobs. */
  address: NodeAddress;
}

/**
 * Adds the jobs of a round, and resolves when all are added.
 * @throws UsageError if a command that adds them fails
 */
export async function provideWork(options: WorkOptions): Promise<void> {
  const { work, jobs, firstId, cwd, address, journal, signal } = options;
  if (work.from === "program") return;
  if (work.from === "command") {
    await runCommand(work.command, options);
    return;
  }
  const queue = work.from === "bullmq" ? openQueue(work.queue, address, cwd) : undefined;
  const startedMs = performance.now();
  const adding: Promise<void>[] = [];
  for (let index = 0; index < jobs && !signal.aborted; index++) {
    await sleepUnlessAborted(startedMs + (index * 1000) / work.perSecond - performance.now(), signal);
    const id = String(firstId + index);
    const added =
      work.from === "bullmq"
        ? queue?.add(work.queue, JSON.parse(work.data.replaceAll("{id}", id)))
        : runCommand(work.command.replaceAll("{id}", id), options);
    adding.push((added ?? Promise.resolve()).then(() => journal.record({ op: "arrive", phase: "ok", job: id })));
    // `Promise.all` below reports the error.
    adding.at(-1)?.catch(() => {});
  }
  try {
    await Promise.all(adding);
  } finally {
    await queue?.close();
  }
}

/** Many scripts do not close their queue, so they never end. After this time, in ms, their jobs count as added. */
const STAYS_AFTER_MS = 15_000;

function runCommand(command: string, { supervisor, cwd, env, signal, ended }: WorkOptions): Promise<void> {
  return new Promise((resolve, reject) => {
    const lines: string[] = [];
    const child = spawnForeign(supervisor, command, [], {
      cwd,
      env: { ...env },
      shell: true,
      stdio: ["ignore", "pipe", "pipe"],
    });
    for (const input of [child.stdout, child.stderr]) {
      if (!input) continue;
      void readLines(input, (line) => keepLine(lines, line));
    }
    const refuse = (how: string) =>
      reject(new UsageError(`${command} ${how}: no jobs were added.${quotedLines(lines)}`, { code: "START_FAILED" }));
    const stays = setTimeout(resolve, STAYS_AFTER_MS);
    child.once("exit", () => clearTimeout(stays));
    ended.addEventListener("abort", () => killGroupOf(child), { once: true });
    child.once("error", (error) => refuse(`cannot be started (${messageOf(error)})`));
    child.once("close", (code, killedBy) => {
      if (code === 0 || signal.aborted) resolve();
      else refuse(`ended with ${killedBy ?? `code ${code}`}`);
    });
  });
}

/** The part of BullMQ that is used here. */
interface Bullmq {
  Queue: new (name: string, options: { connection: object }) => BullmqQueue;
}

interface BullmqQueue {
  add(name: string, data: unknown): Promise<unknown>;
  on(event: "error", listener: () => void): void;
  close(): Promise<void>;
}

/**
 * Opens a queue with the same BullMQ package as the program, so that both write jobs in the same way.
 * @param cwd the folder in which the program starts
 * @throws UnavailableError if the package is not there
 */
function openQueue(name: string, address: NodeAddress, cwd: string): BullmqQueue {
  const { Queue } = loadBullmq(cwd);
  const queue = new Queue(name, { connection: { ...clientOptions(address), maxRetriesPerRequest: null } });
  // If the queue cannot be reached, adding a job throws the error.
  queue.on("error", () => {});
  return queue;
}

function loadBullmq(cwd: string): Bullmq {
  try {
    return createRequire(join(cwd, "package.json"))("bullmq") as Bullmq;
  } catch (error) {
    throw new UnavailableError(
      `--bullmq needs the package bullmq of your project, but it cannot be loaded from ${cwd}: ${messageOf(error).split("\n")[0]}. ` +
        "Install it there, start the run in the folder of your program, or add the jobs with --start.",
      { code: "MISSING_PACKAGE", cause: error },
    );
  }
}
