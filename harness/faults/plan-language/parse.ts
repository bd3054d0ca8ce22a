// Parses and prints the fault plan language, such as `redis-pause(at=1s, for=2s, target=node:1)`. Every token keeps its
// source position, so that errors can point at it. `fault-plan.ts` validates the parsed entries against a run.

import {
  endsOf,
  type FaultDescription,
  type FaultParameter,
  type FaultParameters,
  type FaultTargetKind,
  type FaultTrigger,
  numbered,
  type PlannedFault,
  parseTargets,
  type Sides,
  type Target,
  type TargetEnd,
} from "../../contracts/fault.ts";
import { didYouMean } from "../../core/config/nearest.ts";
import {
  formatBytesPerSecond,
  formatDurationMs,
  formatSizeBytes,
  parseBytesPerSecond,
  parseDurationMs,
  parseInteger,
  parseNumber,
  parseProbability,
  parseSizeBytes,
  UnitError,
} from "../../core/config/units.ts";
import { UsageError } from "../../core/errors.ts";

/** The source text of a fault plan, and its name in error messages, such as `--faults` or `plan.yaml`. */
export interface Source {
  name: string;
  text: string;
}

/** A word or value in a fault plan's text, without its quotes, and its position in that text. */
export interface Token {
  text: string;
  source: Source;
  /** The token's start and end offsets in the source text. `end` is exclusive. */
  start: number;
  end: number;
}

/** One entry of a plan as written: `name(parameter=value, ...)`. Its fault name has not been validated yet. */
export interface FaultEntry {
  name: Token;
  arguments: readonly { name: Token; value: Token }[];
}

/**
 * Parses a plan's entries, which are separated by commas or line breaks. `#` starts a comment.
 * Throws a `UsageError` that points at the syntax error.
 */
export function parseEntries(source: Source): FaultEntry[] {
  const scanner = new Scanner(source);
  const entries: FaultEntry[] = [];
  scanner.skip(/[\s,]|#[^\n]*/y);
  while (!scanner.isAtEnd) {
    entries.push(readEntry(scanner));
    scanner.skip(/[^\S\n]|#[^\n]*/y);
    if (!scanner.isAtEnd && !scanner.take(/[,\n]/y)) {
      throw planError(scanner.here, "expected a comma before the next fault.");
    }
    scanner.skip(/[\s,]|#[^\n]*/y);
  }
  return entries;
}

function readEntry(scanner: Scanner): FaultEntry {
  const name = scanner.take(/[a-z][\w-]*/iy);
  if (!name) throw planError(scanner.here, "expected the name of a fault, such as redis-pause(at=2s, for=2s).");
  const found: { name: Token; value: Token }[] = [];
  scanner.skip(/[^\S\n]/y);
  const opening = scanner.take(/\(/y);
  if (!opening) return { name, arguments: found };
  scanner.skip(/\s/y);
  while (!scanner.take(/\)/y)) {
    if (scanner.isAtEnd) throw planError(opening, `this parenthesis is not closed; write ${name.text}(...).`);
    found.push(readArgument(scanner, name.text));
    scanner.skip(/[\s,]/y);
  }
  return { name, arguments: found };
}

function readArgument(scanner: Scanner, fault: string): { name: Token; value: Token } {
  const name = scanner.take(/[a-z]\w*(?:-\w+)*(?=\s*=)/iy);
  if (!name) {
    const value = readValue(scanner);
    throw planError(value, `"${value.text}" has no name; write ${fault}(name=value), such as for=2s.`);
  }
  scanner.skip(/[\s=]/y);
  const value = readValue(scanner);
  if (value.text === "" && !/^["']/.test(value.source.text.slice(value.start))) {
    throw planError(name, `${name.text} has no value.`);
  }
  return { name, value };
}

/**
 * Reads a parameter's value, up to the next comma or closing parenthesis that is outside quotes and nested parentheses.
 */
function readValue(scanner: Scanner): Token {
  const start = scanner.position;
  let depth = 0;
  while (!scanner.isAtEnd) {
    if (scanner.take(/"(?:[^"\\]|\\.)*"|'(?:[^'\\]|\\.)*'/sy)) continue;
    const quote = scanner.take(/["']/y);
    if (quote) throw planError(quote, "this quote is not closed.");
    const next = scanner.source.text[scanner.position];
    if (depth === 0 && (next === "," || next === ")")) break;
    if (next === "(") depth += 1;
    if (next === ")") depth -= 1;
    scanner.position += 1;
  }
  const written = scanner.source.text.slice(start, scanner.position).trimEnd();
  const isOneQuote = /^(?:"(?:[^"\\]|\\.)*"|'(?:[^'\\]|\\.)*')$/s.test(written);
  return tokenAt(scanner.source, start, start + Math.max(written.length, 1), isOneQuote ? unquote(written) : written);
}

class Scanner {
  position = 0;
  readonly source: Source;

  constructor(source: Source) {
    this.source = source;
  }

  get isAtEnd(): boolean {
    return this.position >= this.source.text.length;
  }

  /** The next character as a token. At the end of the source, this is the last character. */
  get here(): Token {
    const end = this.source.text.length;
    return tokenAt(this.source, Math.min(this.position, Math.max(0, end - 1)), Math.min(this.position + 1, end));
  }

  /** Consumes and returns the text that a sticky pattern matches at the current position. */
  take(pattern: RegExp): Token | undefined {
    pattern.lastIndex = this.position;
    const match = pattern.exec(this.source.text);
    if (!match) return undefined;
    const start = this.position;
    this.position += match[0].length;
    return tokenAt(this.source, start, this.position);
  }

  skip(pattern: RegExp): void {
    while (!this.isAtEnd && this.take(pattern));
  }
}

export const tokenAt = (source: Source, start: number, end: number, text = source.text.slice(start, end)): Token => ({
  text,
  source,
  start,
  end,
});

/** Removes the quotes from a value, if it has any. */
export function unquote(written: string): string {
  const text = written.trim();
  const quote = text[0];
  if ((quote !== '"' && quote !== "'") || text.length < 2 || text.at(-1) !== quote) return text;
  return text.slice(1, -1).replace(/\\(.)/gs, "$1");
}

/**
 * Quotes a fault parameter's value if it has characters that the plan parser treats specially, so that it parses back
 * unchanged.
 */
export const quoteIfNeeded = (text: string): string =>
  /^[^\s,()'"#=\\]+$/.test(text) ? text : `"${text.replace(/["\\]/g, "\\$&")}"`;

/** An error in a plan. Its message shows the line of the source and points at the token. */
export function planError(token: Token, message: string): UsageError {
  const { source, start, end } = token;
  const lineStart = source.text.lastIndexOf("\n", start - 1) + 1;
  const lineEnd = source.text.indexOf("\n", lineStart);
  const line = source.text.slice(lineStart, lineEnd === -1 ? undefined : lineEnd);
  const row = source.text.slice(0, lineStart).split("\n").length;
  const column = start - lineStart;
  const length = Math.max(1, Math.min(end, lineStart + line.length) - start);
  // Show only part of a long source line, so that the offending token stays visible.
  const from = column + length > shownColumns ? Math.max(0, column - 30) : 0;
  const shown = line.slice(from, from + shownColumns).replaceAll("\t", " ");
  const place = source.text.includes("\n") ? `${source.name}:${row}:${column + 1}` : source.name;
  const pointer = " ".repeat(column - from) + "^".repeat(Math.min(length, shownColumns - (column - from)));
  return new UsageError(`${place}: ${message}\n  ${shown}\n  ${pointer}`, { code: "BAD_FAULT_PLAN" });
}

const shownColumns = 100;

/**
 * Parses a token's text with `read`. A `UnitError` is rethrown as an error that points at the token's position in the
 * fault plan.
 */
export function readToken<Value>(token: Token, read: (text: string) => Value): Value {
  try {
    return read(token.text);
  } catch (error) {
    if (error instanceof UnitError) throw planError(token, error.message);
    throw error;
  }
}

/** The numbers of nodes, workers and sentinels in a run, which bound the valid fault targets. */
export interface TargetCounts {
  nodes: number;
  workers: number;
  sentinels?: number;
}

/**
 * A parsed target such as `worker:2`, `worker:1..3`, `worker:all`, or `worker:any`, which is chosen at random later.
 */
interface Endpoint {
  kind: string;
  index: { from: number; to: number } | "any" | "all";
}

/**
 * The names that one written target stands for, such as `worker:1..3` or `client:any-node:1`. Several terms are joined
 * with `+`.
 */
export interface TargetTerm {
  names: readonly string[];
  /** Whether one of `names` is chosen at random. Otherwise the fault targets all of them. */
  isDrawn: boolean;
}

/**
 * Parses fault targets such as `worker:2`, `worker:1..3`, `node:all` or `client:1-node:3`. Rejects targets that the run
 * lacks.
 */
export function readTargets(token: Token, fault: FaultDescription, counts: TargetCounts): TargetTerm[] {
  return token.text.split("+").map((written) => readTerm(written.trim(), token, fault, counts));
}

/** Reads one side of a partition, such as `client:1..2+node:1`. Returns the name of each process. */
export function readSide(token: Token, counts: TargetCounts): string[] {
  return token.text.split("+").flatMap((written) => {
    const end = readEndpoint(written.trim(), token, ["client:1", "node:1"]);
    refuseMissing(end, token, counts);
    if (end.index === "any")
      throw planError(token, "a side of a partition cannot be random: write client:1 or client:all.");
    return namesOf(end, counts);
  });
}

/**
 * Lists the links between the two sides of a partition. In a link's name, a Redis node comes last, as in
 * `client:1-node:2`.
 */
export const linksBetween = ({ a, b }: Sides): TargetTerm[] =>
  a.flatMap((one) =>
    b.map((other) => ({
      names: one.startsWith("node:") ? linkNames([other], [one]) : linkNames([one], [other]),
      isDrawn: false,
    })),
  );

/**
 * Returns the targets of a fault without `target=`: its declared default, a random worker for worker faults, or else
 * every target of its first supported kind.
 */
export function defaultTargets(fault: FaultDescription, counts: TargetCounts): TargetTerm[] {
  const { defaultTarget } = fault;
  if (defaultTarget !== undefined) {
    const source = { name: fault.name, text: defaultTarget };
    return readTargets(tokenAt(source, 0, defaultTarget.length), fault, counts);
  }
  const kind = fault.targets[0] ?? "node";
  const kinds = kind === "link" ? ["client", "node"] : [kind];
  const ends = kinds.map((end): Endpoint => ({ kind: end, index: end === "worker" ? "any" : "all" }));
  return [termOf(ends, counts)];
}

function termOf(ends: readonly Endpoint[], counts: TargetCounts): TargetTerm {
  const [first = [], second] = ends.map((end) => namesOf(end, counts));
  return { names: second ? linkNames(first, second) : first, isDrawn: ends.some(({ index }) => index === "any") };
}

/**
 * Names the links from each source to each destination. Links are undirected, so `b-a` is omitted if `a-b` is listed.
 */
function linkNames(sources: readonly string[], destinations: readonly string[]): string[] {
  const links = new Set<string>();
  for (const one of sources) {
    for (const other of destinations) {
      if (one !== other && !links.has(`${other}-${one}`)) links.add(`${one}-${other}`);
    }
  }
  return [...links];
}

function readTerm(written: string, token: Token, fault: FaultDescription, counts: TargetCounts): TargetTerm {
  const examples = fault.targets.map(example);
  const ends = written.split("-").map((end) => readEndpoint(end.trim(), token, examples));
  const kind = (ends.length === 2 ? "link" : ends[0]?.kind) as FaultTargetKind;
  if (ends.length > 2 || !fault.targets.includes(kind)) {
    throw planError(token, `${fault.name} targets ${examples.join(" or ")}, not "${written}".`);
  }
  for (const end of ends) refuseMissing(end, token, counts);
  return termOf(ends, counts);
}

function example(kind: FaultTargetKind): string {
  return kind === "link" ? "client:1-node:1" : `${kind}:1`;
}

function readEndpoint(written: string, token: Token, examples: readonly string[]): Endpoint {
  const [, kind = "", index = "", last] = /^([a-z]+)(?::(any|all|(?:\d+)(?:\.\.(\d+))?))?$/.exec(written) ?? [];
  const kinds = ["node", "worker", "client", "sentinel"];
  if (!kinds.includes(kind)) {
    const hint = kind === "" ? ` Write ${examples.join(" or ")}.` : didYouMean(kind, kinds);
    throw planError(token, `"${written}" is not a valid target.${hint}`);
  }
  if (index === "") {
    throw planError(token, `"${written}" is an incomplete target; write ${kind}:1, ${kind}:any or ${kind}:all.`);
  }
  if (index === "any" || index === "all") return { kind, index };
  const from = Number.parseInt(index, 10);
  const to = last === undefined ? from : Number(last);
  if (to < from) throw planError(token, `"${written}" counts backwards; write ${kind}:${to}..${from}.`);
  return { kind, index: { from, to } };
}

function refuseMissing({ kind, index }: Endpoint, token: Token, counts: TargetCounts): void {
  const most = countOf(kind, counts);
  if (typeof index === "string") return;
  const missing = index.from < 1 ? index.from : index.to > most ? Math.max(index.from, most + 1) : undefined;
  if (missing === undefined) return;
  const range = most === 0 ? `this run has no ${kind}` : `there is ${kind}:1${most > 1 ? ` to ${kind}:${most}` : ""}`;
  throw planError(token, `there is no ${kind}:${missing}; ${range}.`);
}

function namesOf({ kind, index }: Endpoint, counts: TargetCounts): string[] {
  return typeof index === "string"
    ? numbered(kind, countOf(kind, counts))
    : numbered(kind, index.to).slice(index.from - 1);
}

function countOf(kind: string, counts: TargetCounts): number {
  if (kind === "node") return counts.nodes;
  return kind === "sentinel" ? (counts.sentinels ?? 0) : counts.workers;
}

/**
 * Formats targets in the plan language, so that they parse back unchanged. Consecutive targets become a range, such as
 * `worker:1..3` or `client:1..4-node:1`.
 */
function formatTargets(targets: readonly Target[]): string {
  const ranges = targets.map((ends) => ends.flatMap((end) => (end ? { ...end, last: end.number } : [])));
  return joinRanges(joinRanges(ranges, 1), 0)
    .map((ends) => ends.map(formatRange).join("-"))
    .join("+");
}

/** A run of consecutively numbered targets up to `last`, such as `worker:1..3`. */
type Range = TargetEnd & { last: number };

const formatRange = ({ name, number, last }: Range): string => (last > number ? `${name}..${last}` : name);

/** Merges consecutive targets into ranges, if they differ only in the number of their endpoint at index `place`. */
function joinRanges(targets: readonly Range[][], place: number): Range[][] {
  const joined: Range[][] = [];
  const otherEnds = (ends: readonly Range[]) => ends.toSpliced(place, 1).map(formatRange).join();
  for (const ends of targets) {
    const before = joined.at(-1) ?? [];
    const [range, next] = [before[place], ends[place]];
    const countsUp = range && next && next.kind === range.kind && next.number === range.last + 1;
    if (countsUp && otherEnds(before) === otherEnds(ends)) before[place] = { ...range, last: next.last };
    else joined.push([...ends]);
  }
  return joined;
}

/** Looks up a fault by name or alias. For an unknown name, throws an error that suggests the closest match. */
export function findFault(
  name: Token,
  faults: readonly FaultDescription[],
  otherNames: readonly string[] = [],
): FaultDescription {
  const found = faults.find((fault) => fault.name === name.text || fault.aliases?.includes(name.text));
  if (found) return found;
  const names = faults.flatMap((fault) => [fault.name, ...(fault.aliases ?? [])]);
  throw planError(name, `there is no fault "${name.text}".${didYouMean(name.text, [...names, ...otherNames])}`);
}

/** Reads the value of a parameter into its canonical unit. Throws `UnitError`. */
export function readParameter(parameter: FaultParameter, text: string): number | string {
  // Endpoints stay text here. `readSide` parses them, because that needs the run's process counts.
  if (parameter.type === "string" || parameter.type === "endpoints") return text;
  if (parameter.type === "enum") {
    const values = parameter.values ?? [];
    if (values.includes(text)) return text;
    throw new UnitError(`"${text}" is not a valid choice.${didYouMean(text, values)}`);
  }
  const value = readNumber(parameter.type, text);
  const { min = Number.NEGATIVE_INFINITY, max = Number.POSITIVE_INFINITY } = parameter;
  if (value < min) throw new UnitError(`${text} is too small: the minimum is ${formatParameter(parameter, min)}.`);
  if (value > max) throw new UnitError(`${text} is too large: the maximum is ${formatParameter(parameter, max)}.`);
  return value;
}

const readDefaults = new WeakMap<FaultParameter, number | string>();

/**
 * Returns a fault parameter's default in its canonical unit, such as ms or bytes, or undefined if it has no default.
 */
export function defaultOf(parameter: FaultParameter): number | string | undefined {
  if (parameter.default === undefined) return undefined;
  if (!readDefaults.has(parameter)) readDefaults.set(parameter, readParameter(parameter, parameter.default));
  return readDefaults.get(parameter);
}

/**
 * Fills in a fault's default parameters. Freshly parsed plans already have them, but stored plans may predate a
 * parameter, and clients of the proxy's API may omit some.
 */
export function withDefaults(
  { parameters = {} }: Partial<Pick<FaultDescription, "parameters">>,
  given: FaultParameters,
): FaultParameters {
  const complete = { ...given };
  for (const [name, parameter] of Object.entries(parameters)) {
    const value = given[name] ?? defaultOf(parameter);
    if (value !== undefined) complete[name] = value;
  }
  return complete;
}

function readNumber(type: Exclude<FaultParameter["type"], "string" | "enum" | "endpoints">, text: string): number {
  switch (type) {
    case "duration":
      return parseDurationMs(text);
    case "signed-duration":
      return parseDurationMs(text, { signed: true });
    case "size":
      return parseSizeBytes(text);
    case "rate":
      return parseBytesPerSecond(text);
    case "probability":
      return parseProbability(text);
    case "integer":
      return parseInteger(text);
    case "number":
      return parseNumber(text);
  }
}

/** Formats a parameter's value, so that `readParameter` parses it back unchanged. */
function formatParameter({ type }: FaultParameter, value: number | string): string {
  if (type === "endpoints") return formatTargets(parseTargets(String(value)).targets);
  if (typeof value === "string") return quoteIfNeeded(value);
  if (type === "duration") return formatDurationMs(value);
  if (type === "signed-duration") return formatDurationMs(value, { signed: true });
  if (type === "size") return formatSizeBytes(value);
  if (type === "rate") return formatBytesPerSecond(value);
  return String(value);
}

/** Writes planned faults in the plan language, so that reading the text gives the same faults. */
export function formatFaults(
  faults: readonly PlannedFault[],
  descriptions: readonly FaultDescription[],
  { separator = ", " }: { separator?: string } = {},
): string {
  return faults.map((fault) => formatFault(fault, descriptions)).join(separator);
}

function formatFault(
  { name, targets, parameters, sides, trigger, forMs }: PlannedFault,
  descriptions: readonly FaultDescription[],
): string {
  const description = descriptions.find((candidate) => candidate.name === name);
  const parts: string[] = [];
  for (const [key, value] of Object.entries(parameters)) {
    const parameter = description?.parameters[key] ?? {
      type: typeof value === "number" ? "number" : "string",
      summary: "",
    };
    if (value !== defaultOf(parameter)) parts.push(`${key}=${formatParameter(parameter, value)}`);
  }
  parts.push(...formatTrigger(trigger, description));
  if (forMs !== undefined) parts.push(`for=${formatDurationMs(forMs)}`);
  // The sides of a partition already name its targets.
  if (!sides) parts.push(`target=${formatTargets(targets.map(endsOf))}`);
  return `${name}(${parts.join(", ")})`;
}

function formatTrigger(trigger: FaultTrigger, description: FaultDescription | undefined): string[] {
  if (trigger.kind === "at") return [`at=${formatDurationMs(trigger.atMs)}`];
  const { event, nth, afterMs, command, keyPattern } = trigger;
  const inner = [command, keyPattern === undefined ? undefined : quoteIfNeeded(keyPattern)].filter(Boolean).join(", ");
  const on = `on=${event}${event === "command" ? `(${inner})` : ""}`;
  const parts: string[] = [];
  if (nth === 1) parts.push(on);
  // If the fault has its own `nth` parameter, write the trigger's count as `on=grant#3`, so that the two do not clash.
  else if (description?.parameters.nth) parts.push(`${on}#${nth}`);
  else parts.push(on, `nth=${nth}`);
  if (afterMs !== 0) parts.push(`after=${formatDurationMs(afterMs)}`);
  return parts;
}
