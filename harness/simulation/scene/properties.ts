import { readFileSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { inspect, stripVTControlCharacters } from "node:util";
import { remembered } from "../remembered.ts";
import { cut } from "./timeline.ts";

/** The properties that every simulation has. */
export const ENDS = "the simulation runs to its end";
export const NO_CRASH = "no crash without faults";

export interface Violation {
  property: string;
  message: string;
  /** `file:line` of the assertion or the error. */
  place?: string | undefined;
  atMs: number;
}

const sources = new Map<string, string[]>();
const OWN_CODE = /[/\\]node_modules[/\\](?!holdfast[/\\]dist[/\\]workloads)|[/\\]dist[/\\](chunks|harness)[/\\]/;

/** The innermost `file:line` of a stack that is in a file of the user. */
export function placeIn(stack: string | undefined): string | undefined {
  for (const [, where = "", line] of (stack ?? "").matchAll(
    /^ +at (?:.*? \(|async )?((?:file:|\/).*?):(\d+):\d+\)?$/gm,
  ))
    if (!OWN_CODE.test(where)) return `${where.startsWith("file:") ? fileURLToPath(where) : where}:${line}`;
  return undefined;
}

/** An assertion is named by its own code: `assert.equal(sent(), 1)`. */
export function assertionAt(place: string): string {
  const [, file = "", line] = /^(.*):(\d+)$/.exec(place) ?? [];
  const lines = remembered(sources, file, () => readFileSync(file, "utf8").split("\n"));
  const [first = "", ...rest] = lines.slice(Number(line) - 1, Number(line) + 3).map((text) => text.trim());
  const code = first.endsWith("(") ? `${first}${rest.join(" ")}`.replace(/,? \);.*/, ")") : first;
  return cut(withoutMessage(code.replace(/;$/, "")), 100);
}

/** The message of an assertion describes its failure, so it is no part of its name. */
function withoutMessage(code: string): string {
  const [, call, method = "ok", args = ""] =
    /^(.*?\bassert(?:\.(\w+))?\()(.*), (?:"[^"]*"|'[^']*'|`[^`]*`)\)$/.exec(code) ?? [];
  let outermost = args.replace(/"[^"]*"|'[^']*'|`[^`]*`/g, "");
  for (let depth = 0; depth < 5; depth++) outermost = outermost.replace(/[([{][^()[\]{}]*[)\]}]/g, "");
  return call && (method === "ok" || outermost.includes(",")) ? `${call}${args})` : code;
}

export const isAssertion = (error: unknown): boolean =>
  error instanceof Error && (error.name === "AssertionError" || "matcherResult" in error);

export function violationOf(error: unknown, property: string, atMs: number): Violation {
  if (!(error instanceof Error)) return { property, message: `It threw ${cut(inspect(error), 300)}`, atMs };
  const text = isAssertion(error) ? error.message : `${error.name}: ${error.message}${causeOf(error)}`;
  // Node quotes the code of `assert.ok` from the file, at a column that the translation has moved.
  const message = stripVTControlCharacters(text).replace(/^(The expression evaluated to a falsy value).*/s, "$1");
  return { property, message: cut(message.trim(), 1_000), place: placeIn(error.stack), atMs };
}

const causeOf = ({ cause }: Error): string => (cause instanceof Error ? ` (${cause.message})` : "");

/** Gives `node:assert` in a form that tells where it is called. @param wantsPlace false: the call is part of another property */
export function watchedAssert<Assert extends object>(
  assert: Assert,
  wantsPlace: () => boolean,
  called: (place: string) => void,
): Assert {
  const members = new Map<PropertyKey, unknown>();
  const apply = (target: Assert, self: unknown, args: unknown[]) => {
    if (wantsPlace()) {
      const [caller, limit] = [{ stack: "" }, Error.stackTraceLimit];
      Error.stackTraceLimit = 1;
      Error.captureStackTrace(caller, apply);
      Error.stackTraceLimit = limit;
      const place = placeIn(caller.stack);
      if (place) called(place);
    }
    return Reflect.apply(target as () => unknown, self, args);
  };
  return new Proxy(assert, {
    apply,
    get(target, name) {
      const member: unknown = Reflect.get(target, name);
      if (typeof member !== "function" || !Object.hasOwn(target, name) || !/^[a-z]/.test(String(name))) return member;
      return remembered(members, name, () => watchedAssert(member, wantsPlace, called));
    },
  });
}
