import type { OracleName } from "../contracts/crdt-adapter.ts";
import { findingTag, toSentence } from "../results/causes.ts";
import type { ConvergeCrdt, ConvergeFailure } from "../results/converge-schema.ts";
import { sum } from "../statistics/sums.ts";
import { decidePassedOrUntested, type PropertyEvidence } from "../verdict/evidence.ts";
import { type MISSING_SITUATIONS, type PropertyKind, REQUIRED_EVIDENCE } from "../verdict/needs.ts";
import type { Property } from "../verdict/property.ts";
import type { Oracle } from "./oracles/oracle.ts";
import { APP_ORACLES, FUTURE_STAMP, ORACLES, QUADRATIC_STATE } from "./oracles/registry.ts";
import { SITUATION_LABELS } from "./world/coverage.ts";
import type { World } from "./world/world.ts";

export const RIGHT_VALUES = "right values";
export const LATE_JOINER = "late joiner";
const CONFIRMED_WRITES = "confirmed writes";
export const OWN_WRITES = "own writes";
export const NO_LOST_UPDATE = "no lost update";
export const GARBAGE_COLLECTION = "garbage collection";

interface ConvergeProperty {
  name: string;
  /** The checks whose failure violates this property. */
  oracles: readonly Oracle["name"][];
  /** Selects the evidence in REQUIRED_EVIDENCE that a run needs before this property can pass. */
  claim: PropertyKind;
  /** Whether this property applies to the tested CRDT. If omitted, it always applies. */
  isOffered?(world: World): boolean;
}

const has = ({ adapter }: World, ...types: readonly string[]) =>
  adapter.fields.some(({ type }) => types.includes(type));

const isAdapter = ({ adapter }: World): boolean => adapter.application === undefined;

const PROPERTIES: readonly ConvergeProperty[] = [
  {
    name: "convergence",
    claim: "replicas: convergence",
    oracles: [
      "DIVERGED",
      "NO-QUIESCENCE",
      "REFUSED",
      "DELTA-FULL",
      "NOT-COMMUTATIVE",
      "NOT-ASSOCIATIVE",
      "NOT-IDEMPOTENT",
      "STALE-STATE",
      "FUTURE-STAMP",
    ],
  },
  {
    name: RIGHT_VALUES,
    claim: "replicas: right values",
    isOffered: isAdapter,
    oracles: ["LOST-UPDATE", "ADD-LOST", "RESURRECTED", "DOUBLE-COUNT", "CAUSALITY", "VANISHED", "LIVE-RELOAD"],
  },
  // The property that acknowledged writes survive has no check of its own. A failure of any check violates it, if the
  // counterexample shows that the server had acknowledged the lost write.
  {
    name: CONFIRMED_WRITES,
    claim: "replicas: convergence",
    oracles: [],
    isOffered: (world) => world.hasServer && isAdapter(world),
  },
  {
    name: "order",
    claim: "replicas: order",
    oracles: ["ORDER", "INTERLEAVED", "CIRCLE"],
    isOffered: (world) => has(world, "list", "tree"),
  },
  {
    name: "undo",
    claim: "replicas: undo",
    oracles: ["UNDO"],
    isOffered: ({ adapter }) => adapter.fields.some(({ undo }) => undo),
  },
  {
    name: "invariants",
    claim: "replicas: invariants",
    oracles: ["NEGATIVE", "RIGHTS", "UNIQUENESS"],
    isOffered: (world) => has(world, "bounded-counter", "unique"),
  },
  {
    name: "clock",
    claim: "replicas: right values",
    oracles: ["HLC-DRIFT", "HLC-RECEIVE", "HLC-REGRESSED"],
    isOffered: ({ capabilities: { hasStamps } }) => hasStamps,
  },
  {
    name: GARBAGE_COLLECTION,
    claim: "replicas: garbage collection",
    oracles: ["GROWTH"],
    isOffered: ({ capabilities: { collects, countsTombstones, writesLate } }) =>
      collects && countsTombstones && !writesLate,
  },
  {
    name: LATE_JOINER,
    claim: "replicas: late joiner",
    oracles: ["LATE-JOINER"],
    isOffered: (world) => !isAdapter(world),
  },
  {
    name: OWN_WRITES,
    claim: "replicas: own writes",
    oracles: ["SYNC-CHANGED", "LOST-DURING-SYNC", "LATER-WRITE-LOST"],
    isOffered: ({ adapter: { application } }) => application !== undefined && !application.definition.syncChangesView,
  },
  {
    name: "calm run",
    claim: "replicas: calm run",
    oracles: ["CALM-RUN"],
    isOffered: (world) => !isAdapter(world),
  },
  {
    name: NO_LOST_UPDATE,
    claim: "replicas: no lost update",
    oracles: ["CONCURRENT-LOSS"],
    isOffered: (world) => Boolean(world.adapter.application?.definition.losesNoUpdate),
  },
  {
    name: "check at rest",
    claim: "replicas: check at rest",
    oracles: ["REST-CHECK"],
    isOffered: ({ adapter }) => adapter.application?.definition.checkAtRest !== undefined,
  },
  {
    name: "check",
    claim: "replicas: right values",
    oracles: ["VIEW-CHECK"],
    isOffered: ({ adapter }) => adapter.application?.definition.check !== undefined,
  },
  { name: "each action", claim: "replicas: each action", oracles: [], isOffered: (world) => !isAdapter(world) },
  {
    name: "no side effects",
    claim: "replicas: no crash",
    isOffered: isAdapter,
    oracles: ["INPUT-MUTATED", "REJECT-MUTATED"],
  },
  { name: "no crash", claim: "replicas: no crash", oracles: ["CRASH"] },
  // Like determinism, this is reported only when violated, because not every state can be measured.
  { name: "state size", claim: "replicas: no crash", oracles: ["QUADRATIC-STATE"], isOffered: () => false },
  // Determinism is reported only when violated, because only failed schedules are run twice.
  { name: "determinism", claim: "replicas: no crash", oracles: ["NOT-REPEATABLE"], isOffered: () => false },
];

/**
 * Returns the name of the property that a check tests. An adapter's custom check is reported as a property with its own
 * name.
 */
export const propertyOfOracle = (oracle: string): string =>
  PROPERTIES.find(({ oracles }) => oracles.includes(oracle as OracleName))?.name ?? oracle;

/** Lists the names of the properties that apply to the tested CRDT, including its custom checks. */
export const offeredProperties = (world: World): string[] => [
  ...PROPERTIES.filter(({ isOffered }) => isOffered?.(world) ?? true).map(({ name }) => name),
  ...(world.adapter.oracles ?? []).map(({ name }) => name),
];

/** The checks that run on both adapters and applications. */
const SHARED_ORACLES: readonly string[] = ["CRASH", "NOT-REPEATABLE", "DIVERGED", "NO-QUIESCENCE"];

/** Lists the built-in checks that could run on at least one of these CRDTs. */
export function listApplicableOracles(crdts: readonly ConvergeCrdt[]): string[] {
  const appliesTo = (
    { failed, evidence = {}, offers = DEFAULT_PROPERTY_NAMES, costs }: ConvergeCrdt,
    oracle: Oracle,
  ) => {
    if (oracle.name in failed || SHARED_ORACLES.includes(oracle.name)) return true;
    if (oracle.name === QUADRATIC_STATE) return costs?.stateGrowth !== undefined;
    if (oracle.name === FUTURE_STAMP) return "corrected clocks" in evidence;
    if (oracle.name === "RESURRECTED" && "missed backlogs" in evidence) return true;
    // An application without `losesNoUpdate` is still checked for lost updates that do not conflict.
    const isOffered = oracle.name === "CONCURRENT-LOSS" || offers.includes(propertyOfOracle(oracle.name));
    return isOffered && APP_ORACLES.includes(oracle) === "actions" in evidence;
  };
  return ORACLES.filter((oracle) => crdts.some((crdt) => appliesTo(crdt, oracle))).map(({ name }) => name);
}

/** The properties of a CRDT whose result does not say which apply. */
const DEFAULT_PROPERTY_NAMES = PROPERTIES.filter(
  ({ isOffered }) => isOffered === undefined || isOffered === isAdapter,
).map(({ name }) => name);

/** Returns the description that a check's findings store in their `class` field. Custom checks get a generic one. */
export const classOfOracle = (oracle: string): string =>
  ORACLES.find(({ name }) => name === oracle)?.title ?? "an oracle of its own objects";

/** Returns the `kind` by which known findings refer to a failed check. */
export const findingTagOfOracle = (check: string): string => findingTag({ check, class: classOfOracle(check) });

/**
 * True if the application showed no user action's effect on the acting replica until it had synced. Its writes can then
 * be checked only against a fault-free, sequential run of the same actions.
 */
export const showsWritesLate = ({ evidence = {}, offers = [] }: ConvergeCrdt): boolean =>
  offers.includes(OWN_WRITES) && "calm runs" in evidence && !("synced changes of an only writer" in evidence);

/**
 * Maps each property to the situations that could violate it, such as concurrent writes. The property can pass only if
 * the search produced at least one of them.
 */
const BREAKING_SITUATIONS = [
  [RIGHT_VALUES, [SITUATION_LABELS.concurrentWrites, SITUATION_LABELS.concurrentRemove]],
  [CONFIRMED_WRITES, [SITUATION_LABELS.restartAfterAnswer]],
  ["clock", [SITUATION_LABELS.clockBack]],
] as const;

/**
 * Lists the properties that went untested because no situation that could violate them occurred, such as concurrent
 * writes. Situations that are impossible for this CRDT are ignored.
 */
export function listUnchallengedProperties(crdt: ConvergeCrdt): (keyof typeof MISSING_SITUATIONS)[] {
  const { sometimes, offers = DEFAULT_PROPERTY_NAMES } = crdt;
  const violated = listViolations(crdt).map(({ name }) => name);
  return BREAKING_SITUATIONS.flatMap(([name, situations]) => {
    const counts = situations.flatMap((situation) => sometimes[situation] ?? []);
    const isMissing = counts.length > 0 && counts.every((count) => count === 0);
    return isMissing && offers.includes(name) && !violated.includes(name) ? name : [];
  });
}

/** Returns the name of the property that a counterexample violates. */
export const propertyOfFailure = ({ oracle, steps }: ConvergeFailure): string =>
  steps.some(({ acknowledges }) => acknowledges !== undefined) ? CONFIRMED_WRITES : propertyOfOracle(oracle);

/** Pairs each failed check with the properties that it violates. */
const listViolations = ({ failed, failures }: ConvergeCrdt): { name: string; oracle: string }[] =>
  Object.keys(failed).flatMap((oracle) => {
    const own = failures.filter((failure) => failure.oracle === oracle);
    const names = own.length === 0 ? [propertyOfOracle(oracle)] : own.map(propertyOfFailure);
    return [...new Set(names)].map((name) => ({ name, oracle }));
  });

/**
 * Decides for each property of one CRDT whether it passed, was violated or was not tested.
 * @param whyNotTested returns a reason if the run is insufficient to pass the property
 */
export function propertiesOf(crdt: ConvergeCrdt, whyNotTested: (property: string) => string | undefined): Property[] {
  const { name: arm, failed, schedules } = crdt;
  const untestable: string[] = [...listUnchallengedProperties(crdt), ...(showsWritesLate(crdt) ? [OWN_WRITES] : [])];
  const offers = (crdt.offers ?? DEFAULT_PROPERTY_NAMES).filter((name) => !untestable.includes(name));
  const violations = listViolations(crdt);
  // Count only passing schedules as evidence, because a failing one stops before its remaining checks.
  const passed = schedules - sum(Object.values(failed), (count) => count);
  return [...new Set([...offers, ...violations.map(({ name }) => name)])].map((name): Property => {
    const oracles = violations.filter((each) => each.name === name).map(({ oracle }) => oracle);
    if (oracles.length > 0) {
      const titles = oracles.map((oracle) =>
        oracle === name ? "the adapter's own oracle failed" : `${classOfOracle(oracle)} (${oracle})`,
      );
      const message =
        name === CONFIRMED_WRITES ? "the server lost a write that it had acknowledged" : titles.join("; ");
      const findings = oracles.map(findingTagOfOracle);
      return { name, arm, state: "violated", message: toSentence(message), findings };
    }
    const message =
      whyNotTested(name) ??
      (passed > 0
        ? undefined
        : "Every schedule stopped at another failure before this check could run. Fix that failure first.");
    if (message !== undefined) return { name, arm, state: "not tested", message };
    // If convergence failed, do not pass the property that a new replica catches up. The schedules most likely to
    // violate it stopped before the new replica joined.
    if (name === LATE_JOINER && violations.some((each) => each.name === "convergence"))
      return {
        name,
        arm,
        state: "not tested",
        message: "Late joining is tested only after the other replicas converge. Fix that failure first.",
      };
    return decidePassedOrUntested({ name, arm }, findSupport(crdt, name, passed));
  });
}

function findSupport({ evidence, events }: ConvergeCrdt, property: string, schedules: number): PropertyEvidence {
  // A merged shard may have no evidence counters, so fall back to its event count.
  if (evidence === undefined) return { claim: "replicas: any step", evidence: { schedules, events } };
  const claim = PROPERTIES.find(({ name }) => name === property)?.claim ?? "replicas: right values";
  const needed = Object.entries(evidence).filter(([unit]) => unit in REQUIRED_EVIDENCE[claim]);
  return { claim, evidence: { schedules, ...Object.fromEntries(needed) } };
}
