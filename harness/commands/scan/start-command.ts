// Chooses the command that starts a package's service or worker, from its scripts and from what their files import.
import { existsSync } from "node:fs";
import { join, posix } from "node:path";
import { shellLiteral } from "../../core/config/option.ts";
import { splitWords } from "../../core/env-files.ts";
import { tryReadJsonFile } from "../../core/text-file.ts";
import { dependsOn } from "../manifest.ts";
import { type ImportGraph, JAVASCRIPT, type Package, type SourceFile } from "./project.ts";

export interface StartCommand {
  /** The package in whose folder the command runs. */
  owner: Package;
  line: string;
  /** The command that must run first, because `line` starts compiled files. */
  build?: string | undefined;
  /** The project files that the command loads. Absent if they are not known. */
  loads?: ReadonlySet<string>;
  /** How well the project's own script fits: 0 is best. Absent if `line` comes from no script. */
  rank?: number;
}

/** A watcher or process manager restarts its program after a crash. A watcher also does so when a test writes files. */
const WATCHER = /\b(nodemon|ts-node-dev|tsnd|watch|hot|pm2|forever)\b/;
const ENV_FILE_FLAG = /--env-file[= ](\S+)/g;
const OTHER_PURPOSE = /test|lint|format|build|migrat|seed|debug|^(pre|post)|^db:/i;
/** A maintenance script may load more of the project than its entry point does. */
const isEntryName = ({ name }: SourceFile): boolean =>
  /start|main|index|server|app\b|worker|consumer/i.test(posix.basename(name));
const MAX_MEASURED_PROGRAMS = 10;
const OUTPUT_FOLDER = /^(dist|build|lib|out)\//;

export const formatAppCommand = (harness: string, { line, build }: StartCommand): string =>
  `${build === undefined ? "" : `${build} && `}${harness} -- ${line}`;

/**
 * @param worker the file that the command must load, and the packages that may import it. Absent: start the package's
 * server
 */
export function findStartCommand(
  owner: Package,
  graph: ImportGraph,
  worker?: { file: SourceFile; packages: readonly Package[] },
): StartCommand {
  const importers = (worker?.packages ?? []).filter(({ manifest }) => dependsOn(manifest, owner.manifest.name ?? ""));
  const candidates = [owner, ...importers]
    .flatMap((one) => listScripts(one))
    .filter(({ name }) => worker || /^(start|serve|dev)\b(?!.*(worker|consumer))/.test(name))
    .map(({ entry, ...script }) => ({ ...script, ...(entry && { loads: graph.listLoadedFiles(entry.path) }) }))
    .filter(({ loads }) => !worker || loads?.has(worker.file.path));
  const rank = ({ name, build, loads }: (typeof candidates)[number]) =>
    4 * Number(worker ? !/worker|consumer|queue|job/i.test(name) : loads === undefined) +
    2 * Number(build !== undefined) +
    Number(!name.startsWith("start"));
  const [best] = candidates.sort((a, b) => rank(a) - rank(b));
  if (best) return { ...best, rank: rank(best) };
  // No script fits, so start the largest program that contains the worker or opens a port.
  const files = owner.sources.filter(({ name, isTest }) => !isTest && JAVASCRIPT.test(name));
  const programs = worker ? graph.listLoaders(worker.file, files) : files.filter(({ text }) => /\.listen\(/.test(text));
  const [entry] = programs
    .toSorted(
      (a, b) => Number(isEntryName(b)) - Number(isEntryName(a)) || a.name.split("/").length - b.name.split("/").length,
    )
    .slice(0, MAX_MEASURED_PROGRAMS)
    .map((file) => ({ file, loads: graph.listLoadedFiles(file.path) }))
    .sort((a, b) => Number(isEntryName(b.file)) - Number(isEntryName(a.file)) || b.loads.size - a.loads.size);
  return entry ? { owner, line: formatRun(entry.file, owner), loads: entry.loads } : { owner, line: "START-COMMAND" };
}

function listScripts(owner: Package): (StartCommand & { name: string; entry: SourceFile | undefined })[] {
  const { scripts } = owner.manifest;
  return Object.entries(scripts)
    .filter(([name, script]) => !OTHER_PURPOSE.test(name) && !/\bdocker\b/.test(script))
    .flatMap(([name, script]) => {
      const named = findNamedFile(script, owner);
      const entry = named === undefined ? undefined : findSource(named, owner);
      const isCompiled = entry !== undefined && entry.name !== named && OUTPUT_FOLDER.test(named!);
      const build = isCompiled && scripts.build !== undefined ? "npm run build" : undefined;
      // Node exits if the file of `--env-file` is missing.
      const runnable = script.replace(ENV_FILE_FLAG, (flag, file) =>
        existsSync(join(owner.folder, file)) ? flag : "",
      );
      if (!WATCHER.test(script) && runnable === script)
        return { name, entry, owner, build, line: name === "start" ? "npm start" : `npm run ${shellLiteral(name)}` };
      return entry ? { name, entry, owner, build: undefined, line: formatRun(entry, owner, runnable) } : [];
    });
}

/** The file that a script starts, relative to its package. It may be a compiled file, or lack its extension. */
function findNamedFile(script: string, owner: Package): string | undefined {
  // NestJS compiles the project again at each start, so its scripts that run the compiled files are the only useful
  // ones.
  if (/\bnest start\b/.test(script)) return undefined;
  const { exec = "" } = /\bnodemon\b/.test(script) ? Object(tryReadJsonFile(join(owner.folder, "nodemon.json"))) : {};
  const words = splitWords(`${script} ${exec}`).map((word) => (word === "." ? (owner.manifest.main ?? "index") : word));
  return words.map(posix.normalize).findLast((word) => /[/.]/.test(word) && findSource(word, owner));
}

/** Finds the source of a file: `src/main.ts` for `dist/main`. */
function findSource(named: string, { sources }: Package): SourceFile | undefined {
  const stem = named.replace(JAVASCRIPT, "");
  const stems = [stem, ...["src/", ""].map((folder) => stem.replace(OUTPUT_FOLDER, folder))];
  return stems
    .flatMap((one) => [one, `${one}/index`])
    .map((one) => sources.find(({ name }) => name.startsWith(one) && JAVASCRIPT.exec(name)?.index === one.length))
    .find(Boolean);
}

/**
 * The command that runs a source file once, with the runtime, the variables and the `.env` file of the script that
 * watches it.
 */
export function formatRun({ name }: Pick<SourceFile, "name">, { folder, manifest }: Package, script = ""): string {
  const file = shellLiteral(name);
  if (/\bbun\b/.test(script)) return `bun ${file}`;
  const flags = script.match(/--env-file[= ][^\s"']+|(?:-r|--require|--import) (?!ts-node|tsx)[^\s"']+/g) ?? [];
  const isInstalled = (tool: string) => dependsOn(manifest, tool) || existsSync(join(folder, "node_modules", tool));
  const runner = !/\.[cm]?tsx?$/.test(name)
    ? "node"
    : isInstalled("ts-node") && !isInstalled("tsx")
      ? "npx ts-node --transpile-only"
      : "npx tsx";
  const variables = script.match(/(?<=^|\s)[A-Z_]+=[\w./:-]+(?=\s)/g) ?? [];
  return [...(variables.length > 0 ? ["env", ...variables] : []), runner, ...flags, file].join(" ");
}
