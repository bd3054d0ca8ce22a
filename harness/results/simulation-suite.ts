import { sum } from "../statistics/sums.ts";
import type { Property } from "../verdict/property.ts";
import { warningAbout } from "../verdict/warnings.ts";
import type { Status } from "./common-schema.ts";
import type { SimulationResult, SuiteSimulationResult } from "./simulation-schema.ts";

/** Statuses by severity. A combined result takes the most severe status of its parts. */
const GRAVEST_FIRST: readonly Status[] = ["failed", "interrupted", "unknown", "passed"];

export const findWorstStatus = (parts: readonly { status: Status }[]): Status =>
  GRAVEST_FIRST.find((wanted) => parts.some(({ status }) => status === wanted)) ?? "unknown";

export function sumSchedulesByFaults(parts: readonly Pick<SimulationResult, "schedulesByFaults">[]): number[] {
  const lists = parts.map(({ schedulesByFaults = [] }) => schedulesByFaults);
  const length = Math.max(...lists.map((list) => list.length));
  return Array.from({ length }, (_, faults) => sum(lists, (list) => list[faults] ?? 0));
}

/**
 * Merges the results of several simulations.
 * @param whole supplies the run's metadata, such as its id and seed
 * @param interruption why the run ended early, as a sentence
 */
export function mergeSimulationResults(
  whole: SimulationResult,
  members: readonly SuiteSimulationResult[],
  interruption?: string,
): SimulationResult {
  const { schema, kind, id, startedAt, durationMs, seed, argv, config, replay, tool, environment } = whole;
  const leftOut = members.flatMap(({ simulation, leftOut = [] }) => leftOut.map((text) => ({ simulation, text })));
  return {
    schema,
    kind,
    id,
    startedAt,
    durationMs,
    seed,
    argv,
    config,
    replay,
    tool,
    environment,
    simulation: whole.simulation,
    mode: "search",
    shard: whole.shard,
    shards: whole.shards,
    status: findWorstStatus(members),
    statusReason: [countVerdicts(members), interruption].filter(Boolean).join(" "),
    findings: [],
    properties: members.flatMap((member) => listProperties(member).map((one) => ({ ...one, arm: member.simulation }))),
    leftOut: [...Map.groupBy(leftOut, ({ text }) => text)].map(([text, same]) =>
      same.length === members.length ? text : `in ${same.map(({ simulation }) => simulation).join(", ")}: ${text}`,
    ),
    ...(members.some(({ assumptions }) => assumptions) && {
      assumptions: members.flatMap(({ simulation, assumptions = [] }) =>
        assumptions.map((one) => ({ ...one, message: `${simulation}: ${one.message}` })),
      ),
    }),
    limits: members.flatMap(({ simulation: arm, limits = [] }) => limits.map((limit) => ({ ...limit, arm }))),
    warnings: members.flatMap(({ simulation, warnings }) => warnings.map((text) => warningAbout(simulation, text))),
    schedules: sum(members, ({ schedules }) => schedules),
    schedulesByFaults: sumSchedulesByFaults(members),
    simulations: [...members],
  };
}

const listProperties = (member: SuiteSimulationResult): Property[] =>
  member.status === "interrupted"
    ? [{ name: "its search ends", state: "not tested", message: member.statusReason }]
    : addRerunCommandToViolation(member);

/** Returns the properties, with the counterexample's rerun command added to the violated property's evidence. */
export function addRerunCommandToViolation({ properties = [], counterexample }: SimulationResult): Property[] {
  return properties.map((one) =>
    one.state === "violated" && one.name === counterexample?.property
      ? { ...one, evidence: [`Rerun: ${counterexample.replay}`, ...(one.evidence ?? [])] }
      : one,
  );
}

const WORDS = { failed: "failed", interrupted: "did not end", unknown: "had no verdict", passed: "passed" } as const;

function countVerdicts(members: readonly SuiteSimulationResult[]): string {
  const counts = GRAVEST_FIRST.flatMap((wanted) => {
    const { length } = members.filter(({ status }) => status === wanted);
    return length > 0 ? [`${length} ${WORDS[wanted]}`] : [];
  });
  return `Of ${members.length} simulation${members.length === 1 ? "" : "s"}, ${counts.join(", ")}.`;
}
