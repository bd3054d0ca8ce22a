import type { FaultDescription, FaultParameter, FaultParameters } from "../../contracts/fault.ts";
import { didYouMean } from "../../core/config/nearest.ts";
import { parseDurationMs, parseInteger, UnitError } from "../../core/config/units.ts";
import type { RandomStream } from "../../core/random-stream.ts";
import { defaultOf, type FaultEntry, findFault, planError, readToken, type Token, tokenAt } from "./parse.ts";

/**
 * A parsed plan entry such as `random(faults=3, of=redis-pause+worker-stop, longest=1s)`, which generates faults from
 * the seed.
 */
export interface RandomFaults {
  kind: "random";
  count: number;
  /** The kinds of fault from which `random(...)` chooses. */
  of: readonly FaultDescription[];
  /** The maximum duration of a random fault. Defaults to a third of the round. */
  longestMs: number | undefined;
  name: Token;
}

const parameterNames = ["faults", "of", "longest"];

/** Reads the entry `random(...)`. Without `of`, it chooses among all faults that pass `isDrawable`. */
export function readRandomFaults(entry: FaultEntry, faults: readonly FaultDescription[]): RandomFaults {
  const given = new Map<string, Token>();
  for (const { name, value } of entry.arguments) {
    if (!parameterNames.includes(name.text)) {
      throw planError(name, `random has no parameter "${name.text}".${didYouMean(name.text, parameterNames)}`);
    }
    given.set(name.text, value);
  }
  const [count, of, longest] = parameterNames.map((name) => given.get(name));
  return {
    kind: "random",
    count: count ? readPositive(count, parseInteger) : 3,
    of: of ? namedFaults(of, faults) : faults.filter((fault) => isDrawable(fault) && !fault.onlyByName),
    longestMs: longest && readPositive(longest, parseDurationMs),
    name: entry.name,
  };
}

function readPositive(token: Token, parse: (text: string) => number): number {
  return readToken(token, (text) => {
    const value = parse(text);
    if (value <= 0) throw new UnitError(`${text} is too small.`);
    return value;
  });
}

function namedFaults(token: Token, faults: readonly FaultDescription[]): FaultDescription[] {
  let offset = token.start;
  return token.text.split("+").map((written) => {
    const start = offset + (written.length - written.trimStart().length);
    offset += written.length + 1;
    const name = tokenAt(token.source, start, start + written.trim().length, written.trim());
    const fault = findFault(name, faults);
    if (!isDrawable(fault))
      throw planError(
        name,
        `the parameters of ${fault.name} cannot be chosen at random; specify this fault explicitly.`,
      );
    return fault;
  });
}

interface DrawnFault {
  fault: FaultDescription;
  parameters: FaultParameters;
  atMs: number;
  /** The fault's duration, or undefined for an instantaneous fault. */
  forMs: number | undefined;
}

/** Generates one random fault that fits into the round. Its times are multiples of 10 ms, for readability. */
export function drawFault({ of, longestMs }: RandomFaults, roundMs: number, random: RandomStream): DrawnFault {
  const fault = random.pick(of);
  const parameters = drawParameters(fault, random);
  if (!fault.lasts) return { fault, parameters, atMs: toTens(random.float() * (roundMs - 10)), forMs: undefined };
  const maxMs = Math.min(longestMs ?? roundMs / 3, roundMs);
  const minMs = Math.min(50, maxMs);
  const forMs = Math.max(toTens(minMs + random.float() * (maxMs - minMs)), Math.min(10, maxMs));
  return { fault, parameters, atMs: toTens(random.float() * (roundMs - forMs)), forMs };
}

const toTens = (ms: number): number => Math.max(0, Math.floor(ms / 10) * 10);

/**
 * Whether `random(...)` can generate this fault. It cannot invent required strings or partition sides, and skips faults
 * with system prerequisites.
 */
function isDrawable({ parameters, needs }: FaultDescription): boolean {
  if (needs !== undefined) return false;
  const all = Object.values(parameters);
  if (all.some((parameter) => parameter.required && parameter.default === undefined && !hasRange(parameter))) {
    return false;
  }
  // If no parameter has a default, at least one must be randomizable, or the fault would do nothing.
  return all.length === 0 || all.some((parameter) => parameter.default !== undefined || hasRange(parameter));
}

function drawParameters({ parameters }: FaultDescription, random: RandomStream): FaultParameters {
  const drawn: Record<string, number | string> = {};
  for (const [name, parameter] of Object.entries(parameters)) {
    const preset = defaultOf(parameter);
    // Replace a default duration of 0 with a random one, because a fault with a delay of 0 would do nothing.
    if (preset === 0 && parameter.type === "duration") drawn[name] = drawValue(parameter, random);
    else if (preset !== undefined) drawn[name] = preset;
    else if (parameter.required) drawn[name] = drawValue(parameter, random);
  }
  const optional = Object.entries(parameters).find(([, parameter]) => hasRange(parameter));
  if (Object.keys(drawn).length === 0 && optional) drawn[optional[0]] = drawValue(optional[1], random);
  return drawn;
}

/**
 * The range of random values for each parameter type, in canonical units such as ms and bytes. They are large enough to
 * matter in a round of a few seconds.
 */
const ranges: Partial<Record<FaultParameter["type"], readonly [number, number]>> = {
  duration: [1, 200],
  "signed-duration": [-60_000, 60_000],
  probability: [0.1, 0.9],
  rate: [16_000, 1_000_000],
  size: [1_000, 64_000],
  integer: [1, 10],
  number: [0.5, 2],
};

const hasRange = ({ type }: FaultParameter): boolean => type === "enum" || ranges[type] !== undefined;

function drawValue({ type, values = [], min, max }: FaultParameter, random: RandomStream): number | string {
  if (type === "enum") return random.pick(values);
  const [least, most] = ranges[type] ?? [0, 1];
  const from = Math.min(Math.max(least, min ?? least), max ?? most);
  const to = Math.max(from, Math.min(most, max ?? most));
  const value = from + random.float() * (to - from);
  return type === "probability" || type === "number" ? Math.round(value * 100) / 100 : Math.round(value);
}
