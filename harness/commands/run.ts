import { existsSync, readdirSync } from "node:fs";
import os from "node:os";
import { registerEnvFileSecrets } from "../core/env-files.ts";
import { HarnessError, messageOf } from "../core/errors.ts";
import { redactSecretsIn } from "../core/secrets.ts";
import { keepTypedDataVisible } from "../core/seen-secrets.ts";
import { StorageError } from "../core/storage-error.ts";
import { makeSupervisedTempFolder, type Supervisor, startSupervisor } from "../core/supervisor/parent.ts";
import { type FindRedisOptions, findRedis } from "../redis/find.ts";
import type { RedisInstallation } from "../redis/find-system.ts";
import type { RedisNodeHandle } from "../redis/node-handle.ts";
import { readInfoField } from "../redis/server-info.ts";
import { withFullStop } from "../results/causes.ts";
import type { Status } from "../results/common-schema.ts";
import { type AcceptedFinding, appliesTo, applyAcceptedFindings } from "../results/known.ts";
import type { LockResult } from "../results/lock-schema.ts";
import type { Result, ResultOf } from "../results/result-schema.ts";
import { createRunFolder, GITIGNORE_FILE, PLAN_FILE, RESULT_FILE, type RunFolder } from "../results/store.ts";
import { commandPid } from "../sandbox/current.ts";
import { trapOutsidePorts } from "../sandbox/traps.ts";
import type { CommandIo } from "./io.ts";
import {
  type NamedReporter,
  notifyRunBegin,
  PAGE_FILE,
  REPORT_FAILED_EXIT_CODE,
  runReporters,
  updateLiveHtmlReport,
} from "./reporters.ts";
import { judgeRefusals } from "./sandboxed/judge-refusals.ts";
import { warnOfExamples } from "./templates/recognize.ts";
import { formatProgress, type ProgressState } from "./terminal.ts";
import { type HoldfastVersionInfo, readHoldfastVersionInfo, readTestedCodeRevision } from "./version.ts";

/** The output options of every command that makes a result. */
export interface RunRequest {
  /** The command line as given, without node and script; passwords are redacted. */
  argv: readonly string[];
  /** The absolute path of the folder in which the run folder is created. */
  outFolder: string;
  reporters: readonly NamedReporter[];
  /** True for `--json`: stdout contains only the result, as one JSON document. */
  json: boolean;
  /** The known findings that the user has accepted. They are reported, but do not fail the run. */
  accepted?: readonly AcceptedFinding[] | undefined;
}

interface RunOptions<Kind extends Result["kind"]> {
  kind: Kind;
  request: RunRequest;
  io: CommandIo;
  /** The run's start time. Default: now. A merged result uses the start of its earliest shard. */
  /** Gets each result that is stored after the first, without its secrets. */
  onStore?: ((result: ResultOf<Kind>) => void) | undefined;
  startedAt?: Date;
  /** The folder in which to store the run. Default: a new one in `request.outFolder`. */
  folder?: RunFolder | undefined;
}

export interface RecordedRun<R extends Result> {
  result: R;
  folder: RunFolder;
  /** An error that ended the run early, or kept its result from being stored. The result holds what was recorded. */
  error?: unknown;
}

/** A run that is checked and planned, and has not begun. */
export interface PreparedRun {
  request: RunRequest;
  /** The plan as `--dry-run` prints it. */
  planText(): string;
  /** Executes the run and stores its result. The returned `remarks` are printed after the reports. */
  record(io: CommandIo): Promise<RecordedRun<Result> & { remarks?: readonly string[] }>;
}

/**
 * Runs a command's `work`, and then stops everything that the run started. So that a killed run keeps its data, the
 * result is stored before the work (`Run.begin`), during the work (`Run.save`), and at the end.
 */
export async function recordRun<Kind extends Result["kind"]>(
  options: RunOptions<Kind>,
  work: (run: Run<Kind>) => Promise<ResultOf<Kind>>,
): Promise<RecordedRun<ResultOf<Kind>>> {
  registerEnvFileSecrets(options.io.cwd, [options.request.argv.join(" ")]);
  keepTypedDataVisible(JSON.stringify([options.request.argv, "config" in options.request && options.request.config]));
  // A lock has no ports of its own. A service sets the traps once it has started.
  if (options.kind === "lock") await trapOutsidePorts();
  const run = new Run(options);
  try {
    const judged = await work(run).catch((error: unknown) => run.resultAfter(error));
    const { cwd } = options.io;
    const accepted = applyAcceptedFindings(warnOfExamples(judged, cwd), options.request.accepted ?? []);
    const result = judgeRefusals(accepted, run.folder.path, cwd);
    run.store(result);
    return { result: redactSecretsIn(result), folder: run.folder, error: run.error };
  } finally {
    options.io.progress.end();
    await run.close();
  }
}

/**
 * Generates the reports, even if the run ended early or its result could not be stored. Returns the exit code.
 * @throws the error that ended the run early
 */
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
 * Maps a run's status to an exit code (`main` handles signals). A passing run also exits nonzero if a report could not
 * be written.
 */
export function exitCodeOf(status: Status, isReported: boolean): number {
  return exitCodes[status] || (isReported ? 0 : REPORT_FAILED_EXIT_CODE);
}

/**
 * Builds an unfinished run's partial result, with the status `interrupted` or `failed`. `reason` says why the run is
 * unfinished.
 */
type ResultSoFar<Kind extends Result["kind"]> = (reason: string) => ResultOf<Kind>;

const STILL_RUNNING = "The run has not ended yet, or it was killed.";
export const HISTORY_NOT_CHECKED_MESSAGE = "The run was recorded, but its history has not been checked yet.";
const SAVE_EVERY_MS = 5_000;

/** A run in progress. A command gets its folder, supervisor and Redis from here. */
export class Run<Kind extends Result["kind"]> {
  readonly startedAt: Date;
  readonly #options: RunOptions<Kind>;
  #brokeOff: unknown;
  #unstored: StorageError | undefined;
  #folder: RunFolder | undefined;
  #supervisor: Promise<Supervisor> | undefined;
  #redis: RedisInstallation | undefined;
  #externalRedis: LockResult["environment"]["redis"];
  #versions: { tool: HoldfastVersionInfo; code: LockResult["environment"]["code"] } | undefined;
  #resultSoFar: ResultSoFar<Kind> | undefined;
  #progress: ProgressState | undefined;
  #storedAtMs = 0;
  #hasSaved = false;
  /** Whether each save also rewrites report.html. */
  #updatesPage = false;

  constructor(options: RunOptions<Kind>) {
    this.#options = options;
    this.startedAt = options.startedAt ?? new Date();
  }

  hasKnownFindings(subject: string): boolean {
    return this.listKnownFindings(subject).length > 0;
  }

  listKnownFindings(subject: string): AcceptedFinding[] {
    const { kind, request } = this.#options;
    return (request.accepted ?? []).filter((entry) => appliesTo(entry, kind) && entry.subject === subject);
  }

  /** The run's folder. It is created at the first use, so that a refused request leaves no folder. */
  get folder(): RunFolder {
    if (this.#folder === undefined) {
      const { kind, request, io, folder } = this.#options;
      this.#folder =
        folder ?? createRunFolder({ out: request.outFolder, kind, startedAt: this.startedAt, project: io.cwd });
      io.setRunFolder(this.#folder.path);
    }
    return this.#folder;
  }

  /** Lazily starts the supervisor, which cleans up the run's processes even after a crash. */
  supervisor(): Promise<Supervisor> {
    const runId = `${this.#options.kind}-${commandPid()}-${this.startedAt.getTime().toString(36)}`;
    this.#supervisor ??= startSupervisor({ runId });
    return this.#supervisor;
  }

  /** Finds the run's Redis once. Later calls return the same one. */
  async findRedis(options: Pick<FindRedisOptions, "redisBin" | "runtime">): Promise<RedisInstallation> {
    const { progress } = this.#options.io;
    this.#redis ??= await findRedis({
      ...options,
      supervisor: await this.supervisor(),
      onProgress: (line) => progress.note(line),
    });
    return this.#redis;
  }

  /** Makes the result name this server, in a run that starts several kinds. */
  noteRedis(redis: RedisInstallation): void {
    this.#redis = redis;
  }

  /** Makes the result name the user's own server, instead of the one that runs Holdfast's queue and effect log. */
  async noteExternalRedis({ admin }: Pick<RedisNodeHandle, "admin">): Promise<void> {
    const info = await admin.info("server").catch(() => "");
    const [valkey, redis] = [readInfoField(info, "valkey_version"), readInfoField(info, "redis_version")];
    const version = valkey ?? redis;
    if (version !== undefined) this.#externalRedis = { version, source: valkey ? "valkey" : "redis", how: "external" };
  }

  /** A folder that is removed at the end of the run. */
  async temporaryFolder(): Promise<string> {
    return makeSupervisedTempFolder(await this.supervisor());
  }

  /** Returns the metadata that every result has, such as the run's id, duration, tool version and machine. */
  envelope() {
    const { request, io } = this.#options;
    // Git is asked only once, because it is slow, and the user may change the code during the run.
    this.#versions ??= { tool: readHoldfastVersionInfo(), code: readTestedCodeRevision(request.argv, io) };
    const { tool, code } = this.#versions;
    return {
      id: this.folder.id,
      startedAt: this.startedAt.toISOString(),
      durationMs: Date.now() - this.startedAt.getTime(),
      argv: [...request.argv],
      tool,
      environment: {
        ...environmentFacts(this.#redis),
        ...(this.#externalRedis && { redis: this.#externalRedis }),
        code,
      },
    };
  }

  /** Stores a first result, and tells the reporters that the run begins. @throws StorageError */
  begin(resultSoFar: ResultSoFar<Kind>, { updatesPage = false } = {}): void {
    this.#updatesPage = updatesPage;
    const { kind, request, io } = this.#options;
    const { argv, reporters, json } = request;
    const { id, path } = this.folder;
    const first = resultSoFar(STILL_RUNNING);
    this.folder.writeResult(first);
    this.#updatePage(first);
    this.#storedAtMs = performance.now();
    this.#resultSoFar = resultSoFar;
    notifyRunBegin({ kind, id, seed: first.seed, argv }, { reporters, json, folder: path, io });
  }

  /** Replaces the function that `begin` was given, for a run whose later parts are stored in another way. */
  continueWith(resultSoFar: ResultSoFar<Kind>): void {
    this.#resultSoFar = resultSoFar;
  }

  get hasBegun(): boolean {
    return this.#resultSoFar !== undefined;
  }

  /** Stores what the run has recorded until now. Call it when a part of the work is complete. */
  save(reason = STILL_RUNNING): void {
    if (!this.#resultSoFar) throw new Error("A run cannot be saved before it has begun.");
    this.#hasSaved = true;
    const result = this.#resultSoFar(reason);
    this.store(result);
    this.#updatePage(result);
  }

  #updatePage(result: ResultOf<Kind>): void {
    if (!this.#updatesPage) return;
    const { request, io } = this.#options;
    const live = { ...redactSecretsIn(result), runningAt: new Date().toISOString() };
    void updateLiveHtmlReport(live, { ...request, folder: this.folder.path, io });
  }

  /**
   * Updates the progress line, and saves the partial result every few seconds. Saving blocks, so avoid this while
   * timing jobs or faults.
   */
  showAndSave(progress: ProgressState): void {
    this.#options.io.progress.update(progress);
    this.#progress = progress;
    if (performance.now() - this.#storedAtMs >= SAVE_EVERY_MS) this.save(this.#withProgress(STILL_RUNNING));
  }

  #withProgress(reason: string): string {
    return this.#progress ? `${reason} Its last progress was: ${formatProgress(this.#progress)}.` : reason;
  }

  /** Stores a result. A storage error is deferred, so that the run can still generate its reports. */
  store(result: ResultOf<Kind>): void {
    this.#options.onStore?.(redactSecretsIn(result));
    this.#storedAtMs = performance.now();
    try {
      this.folder.writeResult(result);
    } catch (error) {
      if (!(error instanceof StorageError)) throw error;
      // Overwrite any earlier storage error, because failing to store the result matters most.
      this.#unstored = error;
    }
  }

  /**
   * Builds the partial result of a run that an error ended early.
   * @throws the error, if the run has nothing to report
   */
  resultAfter(error: unknown): ResultOf<Kind> {
    const folder = this.#folder;
    // Rethrow if there is no run folder to store a result in. The command may already have removed it.
    if (folder === undefined || !existsSync(folder.path)) throw error;
    const isRefusal = error instanceof HarnessError && !this.#options.io.signal.aborted;
    if ((isRefusal || !this.hasBegun) && !this.#hasRecorded()) {
      folder.discard();
      throw error;
    }
    if (!this.#resultSoFar) throw error;
    this.breakOff(error);
    return this.#resultSoFar(this.#withProgress(this.interruption() ?? STILL_RUNNING));
  }

  /**
   * Whether the run folder contains more than the plan and the initial result. Always true for a folder that the caller
   * supplied.
   */
  #hasRecorded(): boolean {
    if (this.#hasSaved || this.#options.folder !== undefined) return true;
    const ofBegin = [PLAN_FILE, RESULT_FILE, GITIGNORE_FILE, PAGE_FILE];
    return readdirSync(this.folder.path).some((name) => !ofBegin.includes(name));
  }

  /** Performs a write to the run folder, and defers any storage error until the reports have been generated. */
  storing(write: () => void): void {
    try {
      write();
    } catch (error) {
      if (!(error instanceof StorageError)) throw error;
      this.#unstored ??= error;
    }
  }

  /** Records the error that ended the run early. The partial data is still checked, stored and reported. */
  breakOff(error: unknown): void {
    this.#brokeOff ??= error;
  }

  /** Why the work ended early, as a sentence: a signal, or an error. Undefined: it did not. */
  interruption(): string | undefined {
    const { signal } = this.#options.io;
    const reason = signal.aborted ? signal.reason : this.#brokeOff;
    return reason === undefined ? undefined : withFullStop(messageOf(reason));
  }

  /**
   * The error to throw after the reports are written. If a signal interrupted the run, only a failure to store its
   * files counts.
   */
  get error(): unknown {
    return (this.#options.io.signal.aborted ? undefined : this.#brokeOff) ?? this.#unstored;
  }

  async close(): Promise<void> {
    await (await this.#supervisor)?.close();
  }
}

/** The machine that a result was measured on. */
function environmentFacts(redis?: RedisInstallation): LockResult["environment"] {
  const cpus = os.cpus();
  return {
    node: process.version.slice(1),
    os: `${os.type()} ${os.release()} ${os.arch()}`,
    cpu: cpus[0]?.model.trim() || "unknown",
    cores: os.availableParallelism(),
    redis: redis && { version: redis.version, source: redis.flavour, how: redis.how },
  };
}
