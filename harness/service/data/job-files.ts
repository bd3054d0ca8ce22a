// Watches the files that a job changes, so that they can be compared as rows are. Logs and caches are not the job's
// effects.
import { statSync } from "node:fs";
import { join, relative } from "node:path";
import { listFolder } from "../../core/env-files.ts";
import { persistentCacheFolder } from "../../core/folders.ts";
import { tryOr } from "../../core/try-or.ts";
import { currentSandbox } from "../../sandbox/current.ts";
import { isWithin, resolveLinks } from "../../sandbox/guard/files.ts";
import { listChangedFiles } from "../../sandbox/mounts.ts";
import type { AppPlan } from "../plan.ts";
import { describeFileChange, type FileContent, readFileContent } from "./file-content.ts";
import type { Tables } from "./outcome.ts";

const LOG_NAME = /(^|[^a-z])logs?([^a-z]|$)|\.(out|err)$/i;
const CACHE_NAME = /cache|^(node_modules|\.git|\.npm|\.next|tmp|temp)$|\.(pid|lock|sock|tmp|pyc)$/i;
/** SQLite keeps a part of a database in files beside it. */
const SQLITE_SIDE_FILE = /-(wal|shm|journal)$/;
const GENERATED_NAME = /[\da-f]{8}[\da-f-]*|\d+/gi;
const FILE_TABLE_PREFIX = "file ";

/** Whether this part of a path marks a log, a cache or a temporary file. */
export const isIncidentalName = (name: string): boolean => LOG_NAME.test(name) || CACHE_NAME.test(name);

/** Whether a compared table stands for files, as `file receipts/*.csv` does. */
export const isFileTable = (name: string): boolean => name.startsWith(FILE_TABLE_PREFIX);

/** Each file's size and time of change, by its path. */
type FileVersions = ReadonlyMap<string, string>;

function readVersion(path: string): string | undefined {
  const [own, wal] = [path, `${path}-wal`].map((one) => tryOr(() => statSync(one), undefined));
  return own?.isFile() ? `${own.size} ${own.mtimeMs} ${wal?.size ? wal.mtimeMs : ""}` : undefined;
}

export class JobFiles {
  /** The tables of the files that the job changes. If there are none, nothing is read. */
  tables: readonly string[] = [];
  /** The files that the job changes, but whose content shows them to be logs. */
  logs: readonly string[] = [];
  private readonly cwd: string;
  private readonly outputFolder: string;
  /** The file of `--effect-file`, whose lines are counted as effects instead. */
  private readonly observed: string | undefined;
  private versions: FileVersions = new Map();
  private contents = new Map<string, FileContent>();

  constructor({ effects }: AppPlan, cwd: string, outputFolder: string) {
    this.cwd = resolveLinks(cwd);
    this.outputFolder = resolveLinks(outputFolder);
    this.observed = effects?.in === "file" ? resolveLinks(effects.path) : undefined;
  }

  /** Call this before the job's first run. The returned function sets `tables` to what has changed since. */
  discover(): (ignored: readonly string[]) => void {
    const before = this.readVersions();
    return (ignored) => {
      const changed = Map.groupBy(this.listChanged(before, this.readVersions()), (path) => this.toTable(path));
      const tables = [...changed.keys()].filter((table) => !ignored.includes(table));
      this.logs = tables.filter((table) => changed.get(table)!.every((path) => this.read(path).isLog));
      this.tables = tables.filter((table) => !this.logs.includes(table));
    };
  }

  /** Begins a run, in which changes count from now. */
  forget(): void {
    this.versions = this.readWatched();
  }

  /** Like `forget`, but also prepares `readChanges`. */
  forgetContent(): void {
    this.forget();
    this.contents = new Map([...this.versions.keys()].map((path) => [path, this.read(path)]));
  }

  /** Lists the tables whose files were written in this run, even with the content that they already had. */
  listWritten(): string[] {
    return [...new Set(this.listChanged(this.versions, this.readWatched()).map((path) => this.toTable(path)))];
  }

  /** Reads what this run has changed. `opaque` names the tables with a changed file that cannot be compared. */
  readChanges(): { tables: Tables; opaque: string[] } {
    const [tables, opaque]: [Tables, string[]] = [{}, []];
    for (const path of this.listChanged(this.versions, this.readWatched())) {
      const [before, after] = [this.contents.get(path), this.read(path)];
      const rows = describeFileChange(before?.entries ?? [], after.entries);
      // A new file in the system's temporary folder is a leftover of the job's work.
      if (rows.length === 0 || (!before && isWithin(path, "/tmp") && !isWithin(path, this.cwd))) continue;
      const name = this.toTable(path);
      if (before && (before.isOpaque || after.isOpaque)) opaque.push(name);
      else tables[name] = { source: "reads", rows: [...(tables[name]?.rows ?? []), ...rows] };
    }
    return { tables, opaque };
  }

  private read(path: string): FileContent {
    return tryOr(() => readFileContent(path), { entries: [], isOpaque: false });
  }

  private toTable(path: string): string {
    const name = isWithin(path, this.cwd) ? relative(this.cwd, path) : path;
    return FILE_TABLE_PREFIX + name.replace(GENERATED_NAME, "*");
  }

  private listChanged(before: FileVersions, after: FileVersions): string[] {
    return [...new Set([...before.keys(), ...after.keys()])].filter((path) => before.get(path) !== after.get(path));
  }

  private readWatched(): FileVersions {
    if (this.tables.length === 0) return new Map();
    return new Map([...this.readVersions()].filter(([path]) => this.tables.includes(this.toTable(path))));
  }

  private readVersions(): FileVersions {
    const paths = [...this.listLayeredFiles(), ...this.listAllowedFiles()];
    const files = new Set(paths.map((path) => path.replace(SQLITE_SIDE_FILE, "")));
    return new Map(
      [...files].flatMap((path) => {
        const version = path === this.observed ? undefined : readVersion(path);
        return version === undefined ? [] : [[path, version] as const];
      }),
    );
  }

  private listLayeredFiles(): string[] {
    // The project itself may lie in a folder with such a name.
    const isSkipped = (name: string) => isIncidentalName(name) && !this.cwd.split("/").includes(name);
    return listChangedFiles("/", isSkipped).map((path) => `/${path}`);
  }

  /** Lists the files under `--allow-write`. The sandbox's other real folders are Holdfast's own. */
  private listAllowedFiles(): string[] {
    const { writable = [], folder } = currentSandbox() ?? {};
    const results = writable
      .filter((path) => isWithin(this.outputFolder, path))
      .toSorted((a, b) => b.length - a.length);
    const own = [folder, resolveLinks(persistentCacheFolder() ?? folder ?? ""), results[0]];
    const walk = (path: string): string[] => {
      if (own.includes(path) || (path !== this.cwd && isIncidentalName(path.split("/").at(-1)!))) return [];
      const entries = listFolder(path).filter((entry) => !entry.isSymbolicLink());
      return entries.length > 0 ? entries.flatMap(({ name }) => walk(join(path, name))) : [path];
    };
    return writable.flatMap(walk);
  }
}
