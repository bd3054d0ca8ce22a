import { inspect, stripVTControlCharacters } from "node:util";
import { redactAndTruncate } from "../core/secrets.ts";
import { readModuleSource } from "../core/text-file.ts";
import { callerOf } from "../traffic/places/caller.ts";
import { findPackageOfFile, findUserCodeLocation, parseStackFrames } from "../traffic/places/places.ts";

/** The names of the built-in properties that are checked in every simulation. */
export const RUNS_TO_END_PROPERTY = "the simulation runs to its end";
export const NO_CRASH_PROPERTY = "no crash without faults";

export interface Violation {
  property: string;
  /** The kind of violation, if the property can fail in several ways. */
  kind?: string | undefined;
  message: string;
  /** Advice that a test has proven on a program with this defect. */
  fix?: string | undefined;
  /** `file:line` of the assertion or the error. */
  place?: string | undefined;
  atMs: number;
  /** Orders the findings of one search: 0 is the most severe. Default: 0. */
  rank?: number | undefined;
  /**
   * Strings that identify the affected job (`own`) and all other jobs, so that the report's timeline can focus on the
   * affected one.
   */
  jobs?: { own: string[]; others: string[] } | undefined;
  /** The time span that the report's timeline excerpt is limited to. Default: the whole run. */
  span?: { fromMs: number; untilMs: number } | undefined;
  /** The suspected causes. A violation that has all causes of an earlier finding is a duplicate of it. */
  causes?: string[] | undefined;
  /**
   * For a race condition scenario: the database tables and external hosts whose state was wrong (`harmed`), and all
   * that were written. The report's timeline is filtered by them.
   */
  subjects?: { harmed: string[]; written: string[] } | undefined;
}

const assertions = new Map<string, string>();

/**
 * The innermost user `file:line` in a stack trace. Source maps are not applied, because the location identifies a
 * property.
 */
export function findUserSourceLocation(stack: string | undefined): string | undefined {
  const frame = parseStackFrames(stack).find(({ file }) => !findPackageOfFile(file));
  return frame && `${frame.file}:${frame.line}`;
}

const STRINGS = /"(?:[^"\\]|\\.)*"|'(?:[^'\\]|\\.)*'|`(?:[^`\\]|\\.)*`/g;

/** An assertion is named by its own code, without the message that describes its failure: `assert.equal(sent(), 1)`. */
export function readAssertionSource(place: string): string {
  return assertions.getOrInsertComputed(place, () => {
    const [, file = "", line] = /^(.*):(\d+)$/.exec(place) ?? [];
    const lines = readModuleSource(file)
      .split("\n")
      .slice(Number(line) - 1, Number(line) + 9);
    const begin = Math.max(0, lines[0]?.search(/(?<!["'\w:])(assert|expect)\b/) ?? 0);
    const code = lines.join("\n").slice(begin).trim();
    const commas: number[] = [];
    let [depth, end] = [0, 0];
    for (const sign of code.replace(STRINGS, (text) => "_".repeat(text.length)).split("")) {
      if (depth === 0 && ";,)}\n".includes(sign)) break;
      if (depth === 1 && sign === "," && !/^,\s*\)/.test(code.slice(end))) commas.push(end);
      depth += Number("([{".includes(sign)) - Number(")]}".includes(sign));
      end += 1;
    }
    const beforeMessage = /^assert(\.ok)?\(/.test(code) ? commas[0] : code.startsWith("assert") ? commas[1] : undefined;
    const call = beforeMessage === undefined ? code.slice(0, end) : `${code.slice(0, beforeMessage)})`;
    return (
      redactAndTruncate(
        call
          .replace(/\(\n\s*/g, "(")
          .replace(/,?\n\s*\)/g, ")")
          .replace(/\s+/g, " "),
        100,
      ) || place
    );
  });
}

export const isAssertionError = (error: unknown): boolean =>
  error instanceof Error && (error.name === "AssertionError" || "matcherResult" in error);

export function errorToViolation(error: unknown, property: string, atMs: number): Violation {
  if (!(error instanceof Error))
    return { property, message: `It threw ${redactAndTruncate(inspect(error), 300)}`, atMs };
  const text = isAssertionError(error) ? error.message : `${error.name}: ${error.message}${causeOf(error)}`;
  // Drop the source that Node quotes for `assert.ok`. Compilation shifts columns, so the quote is wrong.
  const message = stripVTControlCharacters(text).replace(/^(The expression evaluated to a falsy value).*/s, "$1");
  return {
    property,
    message: redactAndTruncate(message.trim(), 1_000),
    place: findUserCodeLocation(error.stack),
    atMs,
  };
}

const causeOf = ({ cause }: Error): string => (cause instanceof Error ? ` (${cause.message})` : "");

/**
 * Wraps `node:assert` to report each call's source location, so that each assertion can be listed as a property.
 * @param wantsPlace returns false while an assertion runs as part of another property's check
 */
export function instrumentAssert<Assert extends object>(
  assert: Assert,
  wantsPlace: () => boolean,
  called: (place: string) => void,
): Assert {
  const members = new Map<PropertyKey, unknown>();
  const apply = (target: Assert, self: unknown, args: unknown[]) => {
    const place = wantsPlace() && findUserSourceLocation(callerOf(apply).stack);
    if (place) called(place);
    return Reflect.apply(target as () => unknown, self, args);
  };
  return new Proxy(assert, {
    apply,
    get(target, name) {
      const member: unknown = Reflect.get(target, name);
      if (typeof member !== "function" || !Object.hasOwn(target, name) || !/^[a-z]/.test(String(name))) return member;
      return members.getOrInsertComputed(name, () => instrumentAssert(member, wantsPlace, called));
    },
  });
}
