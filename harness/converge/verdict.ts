import type { Status } from "../results/common-schema.ts";
import type { ConvergeResult } from "../results/converge-schema.ts";
import { describeShallowSearch, MIN_SCHEDULES } from "../search/minimum-depth.ts";
import { sum } from "../statistics/sums.ts";
import { MISSING_SITUATIONS } from "../verdict/needs.ts";
import type { Limit } from "../verdict/property.ts";
import { verdictOf } from "../verdict/verdict.ts";
import { listUndeclaredAssumptions } from "./assumptions.ts";
import type { ConvergeRun, CrdtRun } from "./crdt-run.ts";
import type { PlanWithDefaults } from "./plan.ts";
import {
  classOfOracle,
  listUnchallengedProperties,
  propertiesOf,
  RIGHT_VALUES,
  showsWritesLate,
} from "./properties.ts";

type Outcome = Pick<ConvergeRun, "status" | "statusReason" | "properties" | "leftOut" | "limits">;

/** Decides the verdict of a whole run, and gives the reason. */
export function judgeOutcome(
  runs: readonly CrdtRun[],
  {
    mode,
    crdts,
    shard,
    index,
  }: Pick<PlanWithDefaults, "mode" | "crdts"> & Partial<Pick<PlanWithDefaults, "shard" | "index">>,
): Outcome {
  const interrupted = runs.some((run) => run.interrupted) || runs.length < crdts.length;
  if (mode === "zoo") return judgeZoo(runs, interrupted);
  const all = runs.flatMap((run) => propertiesOf(run.crdt, (name) => whyNotTested(run, name)));
  // With `--index`, the single schedule need not exercise every property, so untested ones do not make the verdict
  // UNKNOWN. Only convergence must be tested.
  const beyond = all.filter(
    (each) => index !== undefined && each.state === "not tested" && each.missing && each.name !== "convergence",
  );
  const properties = all.filter((each) => !beyond.includes(each));
  // An assumption only favours the code under test, so it matters only to a search that would pass.
  if (index === undefined && verdictOf(properties) !== "failed")
    properties.push(...runs.flatMap(({ crdt }) => listUndeclaredAssumptions(crdt)));
  const table = {
    properties,
    leftOut: [
      ...new Set(runs.flatMap(leftOutOf)),
      ...beyond.map(({ name }) => `${name}, which this schedule does not test`),
    ],
    limits: runs.flatMap(limitsOf),
  };
  const status = verdictOf(properties);
  if (status === "failed") {
    const failed = runs.filter(({ crdt }) => Object.keys(crdt.failed).length > 0);
    const each = failed.map(({ crdt }) => `${crdt.name}: ${Object.keys(crdt.failed).join(", ")}`);
    const rest = interrupted
      ? " It was interrupted."
      : `${describeUnfinishedSearches(runs)}${describeMissingSchedules(runs)}`;
    return { ...table, status, statusReason: `${each.join("; ")}.${rest}` };
  }
  if (interrupted) {
    const ran = sum(runs, ({ crdt }) => crdt.schedules);
    const reason = `Interrupted after ${ran} schedules, none of which failed.${describeUnfinishedSearches(runs)}${describeMissingSchedules(runs)}`;
    return { ...table, status: "interrupted", statusReason: reason };
  }
  if (status === "unknown") {
    const reasons = properties.flatMap((property) => (property.state === "not tested" ? [property.message] : []));
    return { ...table, status, statusReason: `${[...new Set(reasons)].join(" ")} Nothing failed.` };
  }
  const part = shard === undefined || shard.count === 1 ? "" : ` This was part ${shard.index + 1} of ${shard.count}.`;
  const shallow = index === undefined ? describeSlowSearches(runs, shard?.count) : "";
  const statusReason = `All ${properties.length} checks passed.${part}${describeMissingSchedules(runs)}${shallow}`;
  return { ...table, status, statusReason };
}

function whyNotTested(run: CrdtRun, property: string): string | undefined {
  const { name, schedules, events, alwaysRefused = [] } = run.crdt;
  if (run.interrupted) return "The run was interrupted.";
  if (schedules === 0 || (events === 0 && Object.keys(run.crdt.failed).length === 0))
    return `No step of ${name} ran: give it more time, schedules or operations.`;
  if (run.wasStarved) {
    return `The machine was too busy. Only ${count(schedules)} schedules of ${name} ran. Set a fixed number with --schedules.`;
  }
  if (property === RIGHT_VALUES && alwaysRefused.length > 0) {
    const kinds = alwaysRefused.map((kind) => `"${kind}"`).join(", ");
    return `${name} refused every operation of the kind ${kinds}. These operations were therefore not tested. Remove them from the adapter's fields, or make apply() accept them.`;
  }
  return describeUnfinishedSearches([run]).trim() || undefined;
}

const SWITCHED_OFF = {
  copies: "starting a new replica from a copy of another one's saved data (--copies)",
  overlap: "overlapping calls (--overlap)",
} as const;

const leftOutOf = ({ crdt, crdt: { name, untested = [], switchedOff = [], leftOut = [] } }: CrdtRun): string[] => [
  ...listUnchallengedProperties(crdt).map((property) => `${property}: ${MISSING_SITUATIONS[property]}`),
  ...leftOut,
  ...(showsWritesLate(crdt)
    ? ["whether a replica sees its own writes between syncs (no action is visible before a sync)"]
    : []),
  ...(untested.length === 0 ? [] : [`what ${name} rules out with ${untested.join(", ")}`]),
  ...switchedOff.map((option) => SWITCHED_OFF[option]),
];

function limitsOf({ crdt: { name, writesLate, limits = [], evidence = {} } }: CrdtRun): Limit[] {
  const messages = limits.map(({ kind, action, example }) =>
    kind === "restore"
      ? `Restoring the server from a backup loses data: ${example}.`
      : `${action}() can be lost: ${example}. To make a lost update fail the run, set losesNoUpdate.`,
  );
  if (writesLate)
    messages.push("The server persists asynchronously, so it may lose a write that it has not acknowledged.");
  if ("exceptions under clock skew" in evidence)
    messages.push("Some calls throw until the clocks agree again. To require a tolerance, set maxClockSkewMs.");
  return messages.map((message) => ({ arm: name, message }));
}

/** Returns a sentence for each unfinished exhaustive search, stating how much of the search space it covered. */
function describeUnfinishedSearches(runs: readonly Pick<CrdtRun, "crdt">[]): string {
  return runs
    .flatMap(({ crdt: { name, exhaustive } }) => {
      if (exhaustive === undefined || exhaustive.exhausted) return [];
      const { depth, schedules, estimatedSchedules: all } = exhaustive;
      const of = all === undefined ? "" : ` of about ${count(all)} (${percent(schedules / all)})`;
      return [
        ` The search of ${name} to depth ${depth} did not finish: ${count(schedules)} schedules${of} ran, and the others are not covered.`,
      ];
    })
    .join("");
}

/** Returns a sentence for each CRDT that ran fewer schedules than the user requested. */
function describeMissingSchedules(runs: readonly Pick<CrdtRun, "crdt">[]): string {
  return runs
    .flatMap(({ crdt: { name, schedules, schedulesAsked } }) =>
      schedulesAsked === undefined || schedules >= schedulesAsked
        ? []
        : [` Of the ${count(schedulesAsked)} schedules of ${name} that were requested, ${count(schedules)} ran.`],
    )
    .join("");
}

/** Returns a sentence for each CRDT that was too slow to reach the minimum number of schedules. */
function describeSlowSearches(runs: readonly Pick<CrdtRun, "crdt">[], shards = 1): string {
  const minimum = Math.ceil(MIN_SCHEDULES.replicas / shards);
  return runs
    .filter(
      ({ crdt }) => crdt.schedulesAsked === undefined && crdt.exhaustive === undefined && crdt.schedules < minimum,
    )
    .map(
      ({ crdt: { name, schedules, elapsedMs } }) =>
        ` ${describeShallowSearch(name, { schedules, ms: elapsedMs }, minimum)}`,
    )
    .join("");
}

const count = (number: number): string =>
  number < 1e9 ? Math.round(number).toLocaleString("en") : number.toExponential(1);

/** Formats an unfinished search's progress as a percentage, without ever rounding it to a misleading 0% or 100%. */
function percent(share: number): string {
  if (share < 0.001) return "less than 0.1%";
  return `${Math.min(99.9, share * 100).toFixed(1)}%`;
}

function judgeZoo(runs: readonly CrdtRun[], interrupted: boolean): { status: Status; statusReason: string } {
  const alive = runs.filter(({ crdt }) => crdt.mutant?.killed !== true).map(({ crdt }) => crdt.name);
  const killed = `${runs.length - alive.length} of ${runs.length} mutants killed`;
  if (interrupted) return { status: "interrupted", statusReason: `Interrupted: ${killed}.` };
  if (alive.length === 0) return { status: "passed", statusReason: `${killed}.` };
  return { status: "failed", statusReason: `${killed}; still alive: ${alive.join(", ")}.` };
}

type Findings = ConvergeResult["findings"];

/**
 * Lists a run's findings: one per failed check, or with `--zoo`, one per deliberately broken CRDT whose bug went
 * undetected.
 */
export function findingsOf({ mode, crdts }: Pick<ConvergeRun, "mode" | "crdts">): Findings {
  return mode === "zoo" ? crdts.flatMap(survivorOf) : crdts.flatMap(listOracleFindings);
}

function survivorOf({ name, mutant, schedules }: ConvergeRun["crdts"][number]): Findings {
  if (mutant?.killed === true) return [];
  const message = `${name} is broken (${mutant?.wrongThought ?? "on purpose"}), but its bug was not detected in ${schedules} schedules.`;
  return [{ check: "zoo", class: "broken on purpose, and not detected", arm: name, count: 1, evidence: [], message }];
}

function listOracleFindings({ name, failed, failures }: ConvergeRun["crdts"][number]): Findings {
  return Object.entries(failed).map(([oracle, count]) => {
    const first = failures.find((failure) => failure.oracle === oracle);
    const shown = first ? ` Expected: ${first.expected}. Shown: ${first.actual}.` : "";
    return {
      check: oracle,
      class: classOfOracle(oracle),
      arm: name,
      count,
      evidence: [],
      message: `${oracle} in ${count.toLocaleString("en")} schedule${count === 1 ? "" : "s"} of ${name}.${shown}`,
    };
  });
}
