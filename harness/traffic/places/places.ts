import { SourceMap } from "node:module";
import { fileURLToPath, pathToFileURL } from "node:url";
import { compileFunction } from "node:vm";
import { withRealFileSystem } from "../../core/disk.ts";
import { getOrCompute } from "../../core/remembered.ts";
import { type ParsedFrame, parseStackTrace } from "../../core/stack-trace.ts";
import { readModuleSource } from "../../core/text-file.ts";
import type { StackFrame } from "../../results/common-schema.ts";

// Resolves stack frames to source locations ("places"), written as `file:line`. Holdfast's loader preserves line
// numbers, so only files that the user compiled need source maps.

const HOLDFAST_FILE = /[/\\]dist[/\\](chunks|harness)[/\\]|[/\\]\.guard\.cjs$/;
const PACKAGE = /.*[/\\]node_modules[/\\](?!holdfast[/\\]dist[/\\]workloads)((?:@[^/\\]+[/\\])?[^/\\]+)/;
/**
 * Matches Prisma's runtime files, so that they count as library code. Prisma copies them beside its generated client,
 * which may be in any project folder.
 */
const PRISMA_RUNTIME = /[/\\](generated|prisma)[/\\](\w+[/\\])?runtime[/\\](client|library)\.m?js\b/;
/** Source lines longer than this are assumed to be minified. */
const MAX_WRITTEN_LINE = 1_000;

export const isHoldfastFile = (path: string): boolean => HOLDFAST_FILE.test(path);
/** The name of the package that a file belongs to. */
export const findPackageOfFile = (path: string): string | undefined =>
  PACKAGE.exec(path)?.[1] ?? (PRISMA_RUNTIME.test(path) ? "@prisma/client" : undefined);

export function parseSourceLocation(place: string): { file: string; line: number } {
  const [, file = place, line] = /^(.*):(\d+)$/s.exec(place) ?? [];
  return { file, line: Number(line) };
}

export function readLines(file: string): string[] {
  try {
    return withRealFileSystem(() => readModuleSource(file)).split(/\r\n|[\n\r\u2028\u2029]/);
  } catch {
    return [];
  }
}

interface SourceFile {
  lines: string[];
  /** The file's source map, and the base URL of its source paths. */
  map?: { entries: SourceMap; base: URL } | undefined;
}

const files = new Map<string, SourceFile>();

const readSource = (file: string): SourceFile =>
  getOrCompute(files, file, () => {
    const lines = readLines(file);
    // Ignore the source maps of npm packages, because most do not ship their original sources.
    return { lines, map: findPackageOfFile(file) ? undefined : readMap(file, lines) };
  });

/** Maps a position in executed code to the original `file:line`. @param column 1-based */
export function mapToOriginalSourceLocation(file: string, line: number, column: number): string {
  const { lines, map } = readSource(file);
  const text = lines[line - 1];
  // Skip the source map of a minified ES module: Holdfast's compilation shifts its columns, so the map would give the
  // wrong line.
  if (!map || text === undefined || (text.length > MAX_WRITTEN_LINE && isEsm(file))) return `${file}:${line}`;
  for (const at of [Math.max(column - 1, text.search(/\S/)), text.length]) {
    const entry = map.entries.findEntry(line - 1, at);
    if (!("originalSource" in entry) || entry.generatedLine !== line - 1 || !entry.originalSource) continue;
    const source = URL.parse(entry.originalSource.replace(/^webpack:\/\/[^/]*\//, "../"), map.base.href);
    if (source?.protocol === "file:" && !source.host) return `${fileURLToPath(source)}:${entry.originalLine + 1}`;
  }
  return `${file}:${line}`;
}

export function readSourceLine(place: string): string {
  const { file, line } = parseSourceLocation(place);
  return readSource(file).lines[line - 1]?.slice(0, MAX_WRITTEN_LINE) ?? "";
}

/** Parses a stack trace into the frames of the code under test, innermost first, without applying source maps. */
export const parseStackFrames = (stack = ""): ParsedFrame[] =>
  parseStackTrace(stack).filter(({ file }) => !isHoldfastFile(file));

/** Parses a stack trace into the frames of the code under test, and maps each to its original `file:line`. */
export const listSourceMappedStackFrames = (stack?: string): StackFrame[] =>
  parseStackFrames(stack).map(({ name, file, line, column }) => ({
    name,
    place: mapToOriginalSourceLocation(file, line, column),
  }));

/** The innermost source location in a stack trace that is in the user's own code. */
export const findUserCodeLocation = (stack?: string): string | undefined =>
  listSourceMappedStackFrames(stack).find(({ place }) => !findPackageOfFile(place))?.place;

const esModules = new Map<string, boolean>();

/** Whether a file is an ES module. Like Holdfast's loader, this assumes so if the file does not compile as CommonJS. */
const isEsm = (file: string): boolean =>
  getOrCompute(esModules, file, () => {
    try {
      compileFunction(readSource(file).lines.join("\n").replace(/^#!.*/, ""));
      return file.endsWith(".mjs");
    } catch {
      return true;
    }
  });

function readMap(file: string, lines: readonly string[]): SourceFile["map"] {
  const name = lines.findLast((line) => line.startsWith("//# sourceMappingURL="))?.replace(/^.*?=/, "");
  if (name === undefined) return undefined;
  try {
    const own = pathToFileURL(file);
    const inline = /^data:.*?;base64,(.*)/.exec(name)?.[1];
    const url = inline === undefined ? new URL(name.trim(), own) : own;
    const payload = JSON.parse(
      inline === undefined ? readLines(fileURLToPath(url)).join("\n") : Buffer.from(inline, "base64").toString(),
    );
    const base = payload.sourceRoot ? new URL(`${payload.sourceRoot}`.replace(/\/?$/, "/"), url) : url;
    return { entries: new SourceMap(payload), base };
  } catch {
    // If the source map is unreadable, report locations in the compiled file.
    return undefined;
  }
}
