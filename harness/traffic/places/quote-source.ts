import { existsSync } from "node:fs";
import { dirname, join, relative, sep } from "node:path";
import { groupBy } from "../../core/collections.ts";
import { isSecretName } from "../../core/secret-shapes.ts";
import { blankSecrets } from "../../core/secrets.ts";
import type { SourceExcerpt } from "../../results/common-schema.ts";
import { readLines, splitPlace } from "./places.ts";

const LINES_AROUND = 3;
const MAX_LINE = 200;

/** A place that a report is to show. */
export interface Mention {
  place?: string | undefined;
  /** What went wrong there, as a sentence. */
  note?: string | undefined;
}

/** A line of code, and the line that called its function. */
export interface Call {
  place?: string | undefined;
  caller?: string | undefined;
}

/** `api.ts:6 (called from line 10)` */
export function nameCall({ place, caller }: Call, cwd: string): string | undefined {
  if (place === undefined || caller === undefined) return place && relative(cwd, place);
  const { file, line } = splitPlace(caller);
  const from = file === splitPlace(place).file ? `line ${line}` : relative(cwd, caller);
  return `${relative(cwd, place)} (called from ${from})`;
}

export const mentionCall = ({ place, caller }: Call, note: string, cwd: string): Mention[] =>
  place === undefined
    ? []
    : [
        { place, note },
        { place: caller, note: `This calls ${relative(cwd, place)}, whose command was hit by a fault.` },
      ];

/** The lines around each place, without secrets. */
export function quoteSource(mentions: readonly Mention[], cwd: string): SourceExcerpt[] {
  return [...groupBy(mentions, ({ place }) => place)].flatMap(([place, own]) => {
    if (place === undefined) return [];
    const { file, line } = splitPlace(place);
    const all = readLines(file);
    const firstLine = Math.max(1, line - LINES_AROUND);
    return {
      place: relative(cwd, place),
      pathInRepository: findPathInRepository(file, cwd),
      notes: [...new Set(own.flatMap(({ note }) => note ?? []))],
      firstLine,
      // A source map may name a file that is not there.
      lines: line > all.length ? [] : all.slice(firstLine - 1, line + LINES_AROUND).map(showLine),
    };
  });
}

/** Without a repository, the working folder stands for it. */
function findPathInRepository(file: string, cwd: string): string | undefined {
  let root = cwd;
  while (!existsSync(join(root, ".git")) && dirname(root) !== root) root = dirname(root);
  const steps = relative(existsSync(join(root, ".git")) ? root : cwd, file).split(sep);
  return steps[0] === ".." || steps.includes("node_modules") ? undefined : steps.join("/");
}

/** A text that code gives to a name, also as a default: `password: env.PW ?? "hunter2"`. */
const NAMED_LITERAL =
  /\b((\w+)["']?\s*(?::\s*string\s*)?(?:[:=]|\?\?|\|\|)\s*(?:([\w.]+)\s*(?:\?\?|\|\|)\s*)?(["'`]))(?:\\.|(?!\4).)+/g;
/** In code, a bare `key` is one of Redis. */
const namesSecret = (name = ""): boolean => name !== "key" && isSecretName(name);
/** A line within a key or a certificate. */
const BASE64_LINE = /^\s*[A-Za-z\d+/=]{40,}\s*$/;

function showLine(line: string): string {
  if (BASE64_LINE.test(line)) return "***";
  const text = blankSecrets(line.slice(0, 10 * MAX_LINE))
    .replace(NAMED_LITERAL, (whole, before: string, name: string, source?: string) =>
      namesSecret(name) || namesSecret(source) ? `${before}***` : whole,
    )
    .replaceAll("\t", "  ");
  return text.length > MAX_LINE ? `${text.slice(0, MAX_LINE - 1)}…` : text;
}
