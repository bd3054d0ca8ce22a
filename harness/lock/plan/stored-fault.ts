import type { FaultDescription, FaultParameter, FaultParameters, PlannedFault } from "../../contracts/fault.ts";
import { linksBetween, withDefaults } from "../../faults/plan-language/parse.ts";
import { faultNamed } from "../../faults/registry.ts";

/** Before `redis-restart` had a parameter, it lost all keys. Newer plans store every parameter. */
const FORMER_DEFAULTS: Readonly<Record<string, FaultParameters>> = { "redis-restart": { emptied: "yes" } };

/** Gives each parameter that a stored fault lacks its default, as the plan language does. */
export const withFaultDefaults = (fault: PlannedFault): PlannedFault => ({
  ...fault,
  parameters: withDefaults(faultNamed(fault.name) ?? {}, { ...FORMER_DEFAULTS[fault.name], ...fault.parameters }),
});

/** Validates a fault from a stored plan. Plans can be edited by hand, which bypasses the fault parser's validation. */
export function* listFaultErrors(fault: PlannedFault, description: FaultDescription): Generator<string> {
  const names = Object.keys(description.parameters);
  for (const name of Object.keys(fault.parameters).filter((one) => !names.includes(one)))
    yield `it has no parameter ${name}${names.length > 0 ? `, only ${names.join(", ")}` : ""}`;
  for (const [name, parameter] of Object.entries(description.parameters)) {
    const value = fault.parameters[name];
    if (value === undefined && parameter.required) yield `the parameter ${name} is missing`;
    if (value !== undefined) yield* mistakesOfValue(name, parameter, fault.parameters);
  }
  if (fault.forMs !== undefined && !description.lasts)
    yield "this fault is instantaneous, so it cannot have a duration (forMs)";
  // A partition's targets must be exactly the links between its two sides, because both the injection and the checks
  // use only the targets.
  const links = fault.sides ? linksBetween(fault.sides).flatMap(({ names }) => names) : fault.targets;
  if (inOrder(links) !== inOrder(fault.targets))
    yield `its targets must be the links between a and b: ${inOrder(links)}`;
  for (const target of fault.targets) {
    const kind = target.includes("-") ? "link" : target.split(":")[0];
    if (!TARGET.test(target) || !description.targets.some((one) => one === kind))
      yield `its target must be a ${description.targets.join(" or a ")}, not "${target}"`;
  }
}

function* mistakesOfValue(name: string, parameter: FaultParameter, values: FaultParameters): Generator<string> {
  const { needs, excludes, atLeast } = parameter;
  const wanted = wantedInstead(parameter, values[name]!);
  if (wanted) yield `${name} must be ${wanted}, not ${JSON.stringify(values[name])}`;
  else if (needs && parameter.default === undefined && !(needs in values)) yield `${name} also needs ${needs}`;
  else if (excludes && excludes in values) yield `${name} and ${excludes} are mutually exclusive`;
  else if (atLeast && Number(values[name]) < Number(values[atLeast])) yield `${name} must not be less than ${atLeast}`;
}

const inOrder = (targets: readonly string[]): string => JSON.stringify([...new Set(targets)].sort());

const END = "(node|worker|client|sentinel):\\d+";
const TARGET = new RegExp(`^${END}(-${END})?$`);
const ENDPOINTS = new RegExp(`^${END}(\\+${END})*$`);

const NUMBERS = {
  duration: "a number of ms",
  "signed-duration": "a number of ms",
  rate: "a number of bytes per second",
  size: "a number of bytes",
  probability: "a number from 0 to 1",
  number: "a number",
  integer: "a whole number",
} as const;

/** Describes the valid values of a fault parameter. Undefined if the given value is valid. */
function wantedInstead({ type, values = [], min, max }: FaultParameter, value: number | string): string | undefined {
  if (type === "string") return typeof value === "string" ? undefined : "a text";
  if (type === "enum") return values.some((one) => one === value) ? undefined : `one of ${values.join(", ")}`;
  if (type === "endpoints") return ENDPOINTS.test(String(value)) ? undefined : 'a string such as "client:1+node:2"';
  if (typeof value !== "number" || (type === "integer" && !Number.isInteger(value))) return NUMBERS[type];
  const isSigned = type === "signed-duration" || type === "number" || type === "integer";
  const least = min ?? (isSigned ? Number.NEGATIVE_INFINITY : 0);
  const most = max ?? (type === "probability" ? 1 : Number.POSITIVE_INFINITY);
  if (value < least) return `at least ${least}`;
  return value > most ? `at most ${most}` : undefined;
}
