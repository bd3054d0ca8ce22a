import { createHash, randomBytes } from "node:crypto";
import {
  closeSync,
  existsSync,
  fsyncSync,
  lstatSync,
  openSync,
  readlinkSync,
  renameSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { basename, join, resolve } from "node:path";
import { messageOf, UsageError } from "../core/errors.ts";
import { redactSecretsIn, withSecretPlaceholders, withSecretPlaceholdersInText } from "../core/secrets.ts";
import {
  findSystemResourceError,
  makeFolders,
  storageErrorOf,
  withStorageErrors,
  writeAllBytes,
} from "../core/storage-error.ts";
import { readTextFile } from "../core/text-file.ts";
import { tryOr } from "../core/try-or.ts";
import { withRelativeModulePaths } from "./module-paths.ts";
import { parseResult, type Result, resultSchema } from "./result-schema.ts";
import { RUN_ID_PATTERN } from "./run-id.ts";
import { suggestRunFolder } from "./stored-document.ts";

const DEFAULT_RESULTS_FOLDER = "harness-results";
export const GITIGNORE_FILE = ".gitignore";
/** The folder, beside the runs, with the output of the last program that could not be tested. */
export const FAILED_START_FOLDER = "failed-start";
export const PLAN_FILE = "plan.json";
export const RESULT_FILE = "result.json";
/** The name of the plan file that reproduces a lock defect. Defects are numbered from 1. */
export const defectPlanFileName = (number: number) => `defect-${number}.json`;

export interface RunFolder {
  /** The name of the folder, and the id of the run: `lock-20260102T030405Z-3f9a1c`. */
  id: string;
  /** The run folder's absolute path. */
  path: string;
  /** Writes a plan, by default as plan.json, and returns the SHA-256 of its text in hex. */
  writePlan(plan: object, file?: string): { file: string; sha256: string };
  /**
   * Writes result.json. The file is never incomplete. A run can call this several times. After the first time, `latest`
   * is a link to this folder.
   */
  writeResult(result: Result): void;
  /** Atomically writes a file in the run folder, with secrets redacted. */
  writeFile(name: string, text: string): void;
  /** Removes the folder of a run that never started, and points `latest` back to the previous run. */
  discard(): void;
}

/**
 * Makes the folder `<out>/<kind>-<UTC time>-<short id>/`.
 * @throws UsageError if nothing can be written to `out`
 */
export function createRunFolder({
  out,
  kind,
  startedAt = new Date(),
  project,
}: {
  out: string;
  kind: string;
  startedAt?: Date;
  /** The folder to which the module paths in stored plans are relative. Absent: they stay absolute. */
  project?: string;
}): RunFolder {
  const time = startedAt.toISOString().replace(/[-:]|\.\d+/g, "");
  const id = `${kind}-${time}-${randomBytes(3).toString("hex")}`;
  const path = join(resolve(out), id);
  try {
    const isOwnFolder = !existsSync(out) || basename(resolve(out)) === DEFAULT_RESULTS_FOLDER || isHiddenFromGit(out);
    makeFolders(path);
    hideFromGit(isOwnFolder ? out : path);
    writeAtomically(join(path, ".writable"), " ".repeat(4_096));
    rmSync(join(path, ".writable"));
  } catch (error) {
    const ofTheMachine = findSystemResourceError(error);
    if (ofTheMachine) throw ofTheMachine;
    throw new UsageError(
      `Results cannot be written to ${resolve(out)}: ${messageOf(error)}. Name another folder with --out.`,
      { code: "OUT_NOT_WRITABLE", cause: error },
    );
  }
  return runFolder(path, id, pointLatestTo(resolve(out), id), project);
}

const GITIGNORE_TEXT = "# Written by Holdfast. Results can contain your program's data.\n*\n";

/** Keeps a folder of results out of commits. It also marks the folder as Holdfast's own. */
export function hideFromGit(folder: string): void {
  const file = join(folder, GITIGNORE_FILE);
  if (!existsSync(file)) withStorageErrors(file, () => writeFileSync(file, GITIGNORE_TEXT));
}

export const isHiddenFromGit = (folder: string): boolean =>
  tryOr(() => readTextFile(join(folder, GITIGNORE_FILE)) === GITIGNORE_TEXT, false);

export function openRunFolder(path: string, id: string): RunFolder {
  return runFolder(path, id, { point: () => {}, pointBack: () => {} });
}

/** Makes a folder within that of a run, for a part of the run that has a result of its own. @throws StorageError */
export function makeRunSubfolder({ id, path }: RunFolder, name: string): RunFolder {
  const inner = join(path, name);
  withStorageErrors(inner, () => makeFolders(inner));
  return openRunFolder(inner, id);
}

function runFolder(path: string, id: string, latest: LatestLink, project?: string): RunFolder {
  return {
    id,
    path,
    writePlan(plan, file = PLAN_FILE) {
      const text = serializePlan(project === undefined ? plan : withRelativeModulePaths(plan, project, path));
      writeAtomically(join(path, file), text);
      return { file, sha256: sha256(text) };
    },
    writeResult(result) {
      writeAtomically(join(path, RESULT_FILE), serializeResult(result));
      latest.point();
    },
    writeFile: (name, text) => writeAtomically(join(path, name), withSecretPlaceholdersInText(text)),
    discard() {
      latest.pointBack();
      rmSync(path, { recursive: true, force: true });
    },
  };
}

/**
 * The text of a result, for result.json and for `--json`.
 * @throws ZodError if the result does not fit the schema, for example because of NaN
 */
export function serializeResult(result: Result): string {
  return `${JSON.stringify(resultSchema.parse(redactSecretsIn(result)), null, 1)}\n`;
}

/** Reads result.json of a run folder, or a result file. */
export function readResult(path: string): Result {
  for (const file of [join(path, RESULT_FILE), path]) {
    let text: string;
    try {
      text = readTextFile(file);
    } catch (error) {
      if (error instanceof UsageError) throw error;
      continue;
    }
    return parseResult(text, file);
  }
  const next = suggestRunFolder(path) ?? `Name the folder of a run, or a ${RESULT_FILE}`;
  throw new UsageError(`There is no result at ${resolve(path)}. ${next}.`, { code: "NO_RESULT" });
}

export function sha256(text: string): string {
  return createHash("sha256").update(text).digest("hex");
}

/** Writes a file so that it is never incomplete: it has the old text or the new text. @throws StorageError */
export function writeAtomically(file: string, text: string): void {
  const partial = `${file}.partial`;
  try {
    const descriptor = openSync(partial, "w");
    try {
      writeAllBytes(descriptor, text);
      fsyncSync(descriptor);
    } finally {
      closeSync(descriptor);
    }
    renameSync(partial, file);
  } catch (error) {
    rmSync(partial, { force: true });
    throw storageErrorOf(error, file);
  }
}

interface LatestLink {
  /** Points the `latest` symlink to this run. Later calls only restore a missing link. */
  point(): void;
  /** Restores the `latest` symlink to the previous run, unless another run has since changed the link. */
  pointBack(): void;
}

/** Whether this entry of a results folder is a run, or the link to one. */
export const isRunEntry = (name: string): boolean => name === "latest" || RUN_ID_PATTERN.exec(name)?.[0] === name;

/** Manages the `latest` symlink. Failures are ignored, because runs do not depend on the link. */
function pointLatestTo(out: string, id: string): LatestLink {
  const link = join(out, "latest");
  let before: string | undefined;
  let pointed = false;
  const pointTo = (target: string) => {
    const fresh = join(out, `.latest-${id}`);
    try {
      symlinkSync(target, fresh, "dir");
      renameSync(fresh, link);
    } catch {
      rmSync(fresh, { force: true });
    }
  };
  return {
    point() {
      // The tested program may have removed the link.
      if (pointed && targetOf(link) !== undefined) return;
      pointed = true;
      before = targetOf(link);
      const isUsersOwn = tryOr(() => lstatSync(link), undefined) !== undefined && !RUN_ID_PATTERN.test(before ?? "");
      if (!isUsersOwn) pointTo(id);
    },
    pointBack() {
      if (!pointed || targetOf(link) !== id) return;
      if (before === undefined) rmSync(link, { force: true });
      else pointTo(before);
    },
  };
}

function targetOf(link: string): string | undefined {
  return tryOr(() => readlinkSync(link), undefined);
}

interface Round {
  arrivals: readonly unknown[];
}

/**
 * The text of a plan, for plan.json and for `--dry-run --json`. The same plan always gives the same text. The plan of a
 * lock run is long, so each arrival and each trial has only one line.
 */
export function serializePlan(withSecrets: object): string {
  const plan = withSecretPlaceholders(withSecrets);
  const { rounds, trials } = plan as { rounds?: unknown; trials?: readonly unknown[] };
  if (!isRounds(rounds)) return `${JSON.stringify(plan, null, 1)}\n`;
  const shell = JSON.stringify({ ...plan, rounds: undefined, trials: undefined }, null, 1).replace(/\n\}$/, ",");
  const list = (name: string, lines: readonly string[]) => ` "${name}": [\n${lines.join(",\n")}\n ]`;
  const lists = [
    list("rounds", rounds.map(serializeRound)),
    ...(trials === undefined
      ? []
      : [
          list(
            "trials",
            trials.map((trial) => `  ${JSON.stringify(trial)}`),
          ),
        ]),
  ];
  return `${shell}\n${lists.join(",\n")}\n}\n`;
}

function serializeRound({ arrivals, ...head }: Round): string {
  const shell = JSON.stringify({ ...head, arrivals: [] }).replace(/\[\]\}$/, "[");
  if (arrivals.length === 0) return `  ${shell}]}`;
  return `  ${shell}\n${arrivals.map((arrival) => `   ${JSON.stringify(arrival)}`).join(",\n")}\n  ]}`;
}

const isRounds = (rounds: unknown): rounds is readonly Round[] =>
  Array.isArray(rounds) && rounds.every((round) => Array.isArray((round as Partial<Round> | null)?.arrivals));
