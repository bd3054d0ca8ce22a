import { existsSync } from "node:fs";
import { dirname, join, relative, sep } from "node:path";
import { redactSourceLine } from "../../core/source-secrets.ts";
import type { SourceExcerpt } from "../../results/common-schema.ts";
import { parseSourceLocation, readLines } from "./places.ts";

const LINES_AROUND = 3;
const MAX_LINE = 200;

/** A source location to quote in a report. */
export interface SourceAnnotation {
  place?: string | undefined;
  /** A sentence that explains the problem at this source location. */
  note?: string | undefined;
}

/** A line of code, and the line that called its function. */
export interface CallLocation {
  place?: string | undefined;
  caller?: string | undefined;
}

/** Formats a call site, such as `api.ts:6 (called from line 10)`. */
export function formatCallSite({ place, caller }: CallLocation, cwd: string): string | undefined {
  if (place === undefined || caller === undefined) return place && relative(cwd, place);
  const { file, line } = parseSourceLocation(caller);
  const from = file === parseSourceLocation(place).file ? `line ${line}` : relative(cwd, caller);
  return `${relative(cwd, place)} (called from ${from})`;
}

export const annotateCallSite = ({ place, caller }: CallLocation, note: string, cwd: string): SourceAnnotation[] =>
  place === undefined
    ? []
    : [
        { place, note },
        { place: caller, note: `This calls ${relative(cwd, place)}, whose command was hit by a fault.` },
      ];

/** Quotes the source lines around each location, with secrets redacted. */
export function quoteSource(mentions: readonly SourceAnnotation[], cwd: string): SourceExcerpt[] {
  return [...Map.groupBy(mentions, ({ place }) => place)].flatMap(([place, own]) => {
    if (place === undefined) return [];
    const { file, line } = parseSourceLocation(place);
    const all = readLines(file);
    const firstLine = Math.max(1, line - LINES_AROUND);
    return {
      place: relative(cwd, place),
      pathInRepository: findPathInRepository(file, cwd),
      notes: [...new Set(own.flatMap(({ note }) => note ?? []))],
      firstLine,
      // Quote no lines if the source file is missing or too short, which happens when a source map names a file that is
      // not there.
      lines: line > all.length ? [] : all.slice(firstLine - 1, line + LINES_AROUND).map(showLine),
    };
  });
}

/**
 * A file's path relative to the Git root, or else to the working directory. Undefined for outside files and
 * dependencies.
 */
function findPathInRepository(file: string, cwd: string): string | undefined {
  let root = cwd;
  while (!existsSync(join(root, ".git")) && dirname(root) !== root) root = dirname(root);
  const steps = relative(existsSync(join(root, ".git")) ? root : cwd, file).split(sep);
  return steps[0] === ".." || steps.includes("node_modules") ? undefined : steps.join("/");
}

function showLine(line: string): string {
  const text = redactSourceLine(line.slice(0, 10 * MAX_LINE)).replaceAll("\t", "  ");
  return text.length > MAX_LINE ? `${text.slice(0, MAX_LINE - 1)}…` : text;
}
