import { createHash } from "node:crypto";
import { setMaxListeners } from "node:events";
import { UsageError } from "../core/errors.ts";
import { createFailureChannel, sleepUnlessAborted } from "../core/waiting.ts";
import { type Balancer, fillIds, type JobIds, quotedAnswers, sendRequest } from "./http.ts";
import { UUID_IN_COMMAND, type Work } from "./plan.ts";
import { openQueue, type QueueAccess } from "./queues/bullmq-queue.ts";
import { listAnswers } from "./record/events.ts";
import type { Recorder } from "./record/recorder.ts";
import { type CommandEnd, quotedLines } from "./shell.ts";

interface LoadOptions {
  work: Work;
  /** All jobs of a run have different numbers. */
  nextId(): number;
  /** The UUIDs of jobs follow from it. */
  seed: number;
  /** True if no fault can be the reason why a job cannot be added. */
  isFaultFree(): boolean;
  /** False if the command that adds a batch has no new work for a second time. */
  canRepeat: boolean;
  /** False if no effect is expected of a request, so a redirect accepts it, too. */
  hasEffects: boolean;
  runProducer(command: string, signal: AbortSignal): Promise<CommandEnd>;
  recorder: Recorder;
  bullmq: QueueAccess;
  /** The balancer, and how long a request of the run waits for its answer. */
  http: { balancer: Balancer; timeoutMs: number } | undefined;
  /** True if the producer sends requests to the workers, and does not write to Redis. */
  isClient(): boolean;
  onAccepted?(): unknown;
  /** When the producer last wrote to Redis, ns. */
  producedNs(): number;
  signal: AbortSignal;
}

/** Gives the workers their jobs. */
export interface Load {
  /**
   * Adds this many jobs one by one, at the user's rate, without waiting for answers. A command that adds all jobs is
   * started once instead. `tries` limits those of a request. With `mayFail`, a command that fails in the baseline does
   * not end the run. `isAtOnce` ignores the rate.
   */
  add(jobs: number, options?: { tries?: number; mayFail?: boolean; isBurst?: boolean }): Promise<void>;
  /** How often `add` was called. */
  readonly calls: number;
  /** Whether the run can give these workers more work now. */
  canAdd(): boolean;
  /** True if the producer sends requests to the workers, and does not write to Redis. */
  isClient(): boolean;
  /** How many commands and requests may still add a job. */
  pending(): number;
  /** Rejects if the producer fails without any fault. Under a fault, its job is only not accepted. */
  readonly broken: Promise<never>;
  close(): Promise<void>;
}

/**
 * Many scripts do not close their queue, so they never end. After this time without a write, in ms, their jobs count as
 * added.
 */
export const STAYS_AFTER_MS = 15_000;

/** A UUID of version 4, which is the same for the same seed and job. */
function makeUuid(seed: number, id: string): string {
  const hex = createHash("sha1").update(`${seed} ${id}`).digest("hex");
  return hex.replace(/^(.{8})(.{4}).(.{3}).(.{3})(.{12}).*/, "$1-$2-4$3-8$4-$5");
}

/** The `{uuid}` of a queue's job. It is the same in every run, so that the user's seed rows can have it too. */
export const makeJobUuid = (id: number | string): string =>
  `${String(id).padStart(8, "0")}-0000-4000-8000-${String(id).padStart(12, "0")}`;

/** The `--start` command that adds the job with this number. */
export const fillCommand = (command: string, id: string): string =>
  command.replaceAll("{id}", id).replace(UUID_IN_COMMAND, makeJobUuid(id));

export function createLoad(options: LoadOptions): Load {
  const { work, nextId, isFaultFree, runProducer, recorder, http, isClient, producedNs } = options;
  const over = new AbortController();
  const signal = AbortSignal.any([options.signal, over.signal]);
  setMaxListeners(0, signal);
  const running = new Set<Promise<unknown>>();
  const commands = new Set<Promise<unknown>>();
  const queue = work.from === "bullmq" ? openQueue(work, options.bullmq, isFaultFree, signal) : undefined;
  let calls = 0;
  const { broken, breakWith } = createFailureChannel();

  function track(all: Set<Promise<unknown>>, one: Promise<unknown>): void {
    all.add(one);
    void one.catch(breakWith).finally(() => all.delete(one));
  }

  /**
   * Resolves with true when the command has succeeded, or when it has added its jobs and stays.
   * @param onFailure is also called if a command that seemed to stay fails later
   */
  async function produce(command: string, mayFail: boolean, onFailure?: () => void): Promise<boolean> {
    const startedNs = recorder.now();
    const ending = runProducer(command, signal).then(({ failure, wasEnded, lastLines }) => {
      if (failure === undefined || wasEnded) return !wasEnded;
      if (isFaultFree() && !mayFail) {
        const answers = listAnswers(recorder.events).filter(({ atNs }) => atNs > startedNs);
        const output = lastLines.length === 0 && answers.length > 0 ? "" : quotedLines(lastLines);
        const requests = quotedAnswers(answers.map(({ detail }) => detail));
        throw new UsageError(`--start ${command} ${failure}.${output}${requests}`, { code: "START_FAILED" });
      }
      recorder.mark("producer", { command, failure, lines: lastLines });
      onFailure?.();
      return false;
    });
    track(commands, ending);
    while (
      isClient() ||
      recorder.now() - Math.max(startedNs, work.from === "command" ? producedNs() : 0) < STAYS_AFTER_MS * 1e6
    ) {
      const outcome = await Promise.race([ending, sleepUnlessAborted(1_000, signal)]);
      if (typeof outcome === "boolean" || signal.aborted) return outcome === true;
    }
    return true;
  }

  /** Resolves with true if the job was accepted. */
  async function addOne(job: JobIds, tries: number | undefined): Promise<boolean> {
    if (work.from === "bullmq") return (await queue?.add(JSON.parse(fillIds(work.data, job)))) === true;
    if (work.from === "requests" && http) {
      const status = await sendRequest(work, job, { ...http, tries, signal });
      return status >= 200 && status < (options.hasEffects ? 300 : 400);
    }
    // Only the command knows which answers it expects, so its exit code decides.
    return (
      "command" in work && (await produce(fillCommand(work.command, job.id), false, () => recorder.noteRefusal(job.id)))
    );
  }

  async function addJob(tries: number | undefined): Promise<void> {
    const id = String(nextId());
    const uuid = work.from === "requests" ? makeUuid(options.seed, id) : makeJobUuid(id);
    const hasUuid = "command" in work ? work.command.includes("{uuid}") : "data" in work;
    recorder.noteOffer(id, hasUuid ? uuid : undefined);
    const isAccepted = await addOne({ id, uuid }, tries);
    recorder.noteOfferEnd(id, isAccepted);
    if (isAccepted) options.onAccepted?.();
  }

  async function addBatch(command: string, mayFail: boolean): Promise<void> {
    recorder.noteOffer();
    const isAdded = await produce(command, mayFail);
    // Which requests of a client were accepted is not known.
    recorder.mark("load-end", { isBatch: isAdded && !isClient(), hasFailed: !isAdded && !signal.aborted });
  }

  return {
    broken,
    get calls() {
      return calls;
    },
    async add(jobs, { tries, mayFail = false, isBurst = false } = {}) {
      calls += 1;
      if (work.from === "command") track(running, addBatch(work.command, mayFail));
      if (!("perSecond" in work)) return;
      const startedMs = performance.now();
      const everyMs = 1000 / work.perSecond;
      for (let index = 0; index < jobs; index++) {
        if (!isBurst) await sleepUnlessAborted(startedMs + index * everyMs - performance.now(), signal);
        if (!signal.aborted) track(running, addJob(tries));
      }
    },
    canAdd() {
      if (work.from === "command") return calls === 0 || (running.size === 0 && options.canRepeat);
      return work.from !== "program";
    },
    isClient,
    pending: () => running.size,
    async close() {
      over.abort();
      queue?.close();
      await Promise.allSettled([...running, ...commands]);
    },
  };
}
