import { existsSync, readdirSync } from "node:fs";
import os from "node:os";
import { messageOf } from "../core/errors.ts";
import { StorageError } from "../core/storage-error.ts";
import { makeOwnedFolder, type Supervisor, startSupervisor } from "../core/supervisor/parent.ts";
import { type FindRedisOptions, findRedis } from "../lock/redis/find.ts";
import type { RedisInstallation } from "../lock/redis/find-system.ts";
import type { Status } from "../results/common-schema.ts";
import type { LockResult } from "../results/lock-schema.ts";
import type { Result } from "../results/result-schema.ts";
import { createRunFolder, type RunFolder } from "../results/store.ts";
import type { CommandIo } from "./command.ts";
import { type NamedReporter, NOT_REPORTED, runReporters, tellBegin } from "./reporters.ts";
import { codeFacts, toolFacts } from "./version.ts";

/** The output options of every command that makes a result. */
export interface RunRequest {
  /** The command line as given, without node and script; passwords are redacted. */
  argv: readonly string[];
  /** The absolute path of the folder in which the run folder is created. */
  outFolder: string;
  reporters: readonly NamedReporter[];
  /** True: the result is the one document on stdout. */
  json: boolean;
}

interface RunOptions<Kind extends Result["kind"]> {
  kind: Kind;
  request: RunRequest;
  io: CommandIo;
  /** Default: now. A merged result starts with its first part. */
  startedAt?: Date;
  /** Default: a new folder in `request.outFolder`. */
  folder?: RunFolder;
}

export interface RecordedRun<R extends Result> {
  result: R;
  folder: RunFolder;
  /** An error that ended the run early, or kept its result from being stored. The result holds what was recorded. */
  error?: unknown;
}

/**
 * Runs `work`, which does the work of a command and returns its result. Then it stores the result, ends everything that the run started, and makes the
 * reports. It makes the reports even if an error ended the work early, or if the result could not be stored. Returns the exit code.
 */
export async function recordAndReport<Kind extends Result["kind"]>(
  options: RunOptions<Kind>,
  work: (run: Run<Kind>) => Promise<ResultOf<Kind>>,
): Promise<number> {
  const recorded = await recordRun(options, work);
  return await reportRun(recorded, options.request, options.io);
}

/** The first half: the run without its reports. */
export async function recordRun<Kind extends Result["kind"]>(
  options: RunOptions<Kind>,
  work: (run: Run<Kind>) => Promise<ResultOf<Kind>>,
): Promise<RecordedRun<ResultOf<Kind>>> {
  const run = new Run(options);
  try {
    const result = await work(run);
    run.store(result);
    return { result, folder: run.folder, error: run.error };
  } catch (error) {
    run.discardEmpty();
    throw error;
  } finally {
    options.io.progress.end();
    await run.close();
  }
}

/** The second half: makes the reports, and returns the exit code. @throws the error that ended the run early */
export async function reportRun(
  { result, folder, error }: RecordedRun<Result>,
  { reporters, json }: RunRequest,
  io: CommandIo,
): Promise<number> {
  const isReported = await runReporters(result, { reporters, folder: folder.path, json, io });
  if (error !== undefined) throw error;
  return exitCodeOf(result.status, isReported);
}

const exitCodes = { passed: 0, failed: 1, unknown: 2, interrupted: 130 } as const satisfies Record<Status, number>;

/**
 * The exit code of a run that ended with this status. If a signal interrupted the run, `main` gives the signal's code. A missing report is an
 * error too: whoever reads the reports would not learn of the run.
 */
export function exitCodeOf(status: Status, isReported: boolean): number {
  return exitCodes[status] || (isReported ? 0 : NOT_REPORTED);
}

type ResultOf<Kind extends Result["kind"]> = Extract<Result, { kind: Kind }>;

/** A run in progress. A command gets its folder, supervisor and Redis from here. */
export class Run<Kind extends Result["kind"]> {
  readonly startedAt: Date;
  readonly #options: RunOptions<Kind>;
  #brokeOff: unknown;
  #unstored: StorageError | undefined;
  #folder: RunFolder | undefined;
  #supervisor: Promise<Supervisor> | undefined;

  constructor(options: RunOptions<Kind>) {
    this.#options = options;
    this.startedAt = options.startedAt ?? new Date();
  }

  /** The run's folder. It is created at the first use, so that a refused request leaves no folder. */
  get folder(): RunFolder {
    if (this.#folder === undefined) {
      const { kind, request, io, folder } = this.#options;
      this.#folder = folder ?? createRunFolder({ out: request.outFolder, kind, startedAt: this.startedAt });
      io.setRunFolder(this.#folder.path);
    }
    return this.#folder;
  }

  /** The process that ends everything the run started, however the run ends. It is started when first asked for. */
  supervisor(): Promise<Supervisor> {
    const runId = `${this.#options.kind}-${process.pid}-${this.startedAt.getTime().toString(36)}`;
    this.#supervisor ??= startSupervisor({ runId });
    return this.#supervisor;
  }

  async findRedis(options: Pick<FindRedisOptions, "redisBin" | "runtime">): Promise<RedisInstallation> {
    const { progress } = this.#options.io;
    return await findRedis({
      ...options,
      supervisor: await this.supervisor(),
      onProgress: (line) => progress.note(line),
    });
  }

  /** A folder that is removed at the end of the run. */
  async temporaryFolder(): Promise<string> {
    return makeOwnedFolder(await this.supervisor());
  }

  /** The fields that every result has, and that do not depend on the findings. */
  envelope(redis?: RedisInstallation) {
    const { request, io } = this.#options;
    const code = codeFacts(request.argv, io);
    return {
      id: this.folder.id,
      startedAt: this.startedAt.toISOString(),
      durationMs: Date.now() - this.startedAt.getTime(),
      argv: [...request.argv],
      tool: toolFacts(),
      environment: { ...environmentFacts(redis), ...(code && { code }) },
    };
  }

  /** Stores a first, unfinished result, and tells the reporters that the run begins. Throws where nothing can be stored. */
  begin(seed: number, unfinished?: ResultOf<Kind>): void {
    const { kind, request, io } = this.#options;
    const { argv, reporters, json } = request;
    const { id, path } = this.folder;
    if (unfinished) this.folder.writeResult(unfinished);
    tellBegin({ kind, id, seed, argv }, { reporters, json, folder: path, io });
  }

  /** Stores the current result. If that fails, the run goes on, and still makes its reports. */
  store(result: ResultOf<Kind>): void {
    try {
      this.folder.writeResult(result);
    } catch (error) {
      if (!(error instanceof StorageError)) throw error;
      // A lost result is worse than any earlier write error, so this error replaces it.
      this.#unstored = error;
    }
  }

  /** Removes the folder of a run that ended before anything was written. */
  discardEmpty(): void {
    // A command may have removed it already.
    const isEmpty = (path: string) => existsSync(path) && readdirSync(path).length === 0;
    if (this.#folder !== undefined && isEmpty(this.#folder.path)) this.#folder.discard();
  }

  /** Writes into the run's folder. If the disk refuses it, the run goes on, and ends with that error after its reports. */
  storing(write: () => void): void {
    try {
      write();
    } catch (error) {
      if (!(error instanceof StorageError)) throw error;
      this.#unstored ??= error;
    }
  }

  /** Notes that an error ended the work early. What was recorded until then is judged, stored and reported all the same. */
  breakOff(error: unknown): void {
    this.#brokeOff ??= error;
  }

  /** Why the work ended early, as a sentence: a signal, or an error. Undefined: it did not. */
  interruption(): string | undefined {
    const { signal } = this.#options.io;
    const reason = signal.aborted ? signal.reason : this.#brokeOff;
    return reason === undefined ? undefined : withFullStop(messageOf(reason));
  }

  /** The error with which the run ends. After a signal, only a storage error counts. */
  get error(): unknown {
    return (this.#options.io.signal.aborted ? undefined : this.#brokeOff) ?? this.#unstored;
  }

  async close(): Promise<void> {
    await (await this.#supervisor)?.close();
  }
}

export const withFullStop = (text: string): string => (/[.!?]$/.test(text) ? text : `${text}.`);

/** The machine that a result was measured on. */
function environmentFacts(redis?: RedisInstallation): LockResult["environment"] {
  const cpus = os.cpus();
  return {
    node: process.version.slice(1),
    os: `${os.type()} ${os.release()} ${os.arch()}`,
    cpu: cpus[0]?.model.trim() || "unknown",
    cores: os.availableParallelism(),
    ...(redis ? { redis: { version: redis.version, source: redis.flavour, how: redis.how } } : {}),
  };
}
