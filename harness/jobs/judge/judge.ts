import { decidePassedOrUntested } from "../../verdict/evidence.ts";
import type { Property } from "../../verdict/property.ts";
import { checkDeliveryGuarantee } from "./guarantee.ts";
import type { AppRecord, Failure, InvariantResult, JobRecord, Trial, ViolationEvent } from "./record.ts";
import { judgeRecovery } from "./recovery.ts";

/** A failure, with the events (such as crashes) that caused it, if any. */
export type FailureWithEvents<Seen> = Failure & { incidents?: readonly Seen[] };

export interface AppVerdict<Seen> {
  /**
   * Whether each checked property passed, failed or was not tested. Reporting code may reword a message, but must not
   * change the state.
   */
  properties: Property[];
  /** Violations and tolerated failures, sorted by severity and then by the number of affected jobs. */
  harms: FailureWithEvents<Seen>[];
  /** True if the program already failed without faults, so that injecting faults would prove nothing. */
  hasBaselineFailed: boolean;
  /** A message that is set if too many requests were rejected even without faults. */
  refusals?: string | undefined;
}

const SEVERITY_ORDER: readonly Failure["kind"][] = [
  "stuck process",
  "stuck data",
  "stuck",
  "lost",
  "keeps losing",
  "twice",
  "incident",
  "slow",
];

/** Decides whether each property passed. It is a pure function of the run's record. */
export function computeVerdict<Seen extends ViolationEvent>(record: AppRecord<Seen>): AppVerdict<Seen> {
  const { guarantee, ledger, trials, incidentProperties } = record;
  const baseline = trials.find(({ fault }) => fault === null);
  if (!baseline) return { properties: [], harms: [], hasBaselineFailed: false };
  const baselineUnits = ledger.filter(({ trial }) => trial === baseline.id);
  const refusals = checkRejectionRate(baselineUnits);
  const rulings = [
    ...(guarantee ? [checkDeliveryGuarantee(record, guarantee)] : []),
    ...(trials.length > 1 ? [judgeRecovery(record)] : []),
    ...incidentProperties.map(({ name, claim, tested, inconclusiveReason }) => ({
      name,
      claim,
      tested,
      inconclusiveReasons: inconclusiveReason ? [inconclusiveReason] : [],
      harms: groupViolationsIntoFailures(record, name),
    })),
  ];
  const harms = rulings
    .flatMap((ruling) => ruling.harms)
    .sort((a, b) => SEVERITY_ORDER.indexOf(a.kind) - SEVERITY_ORDER.indexOf(b.kind) || b.units.length - a.units.length);
  return {
    properties: rulings.map((ruling) => decidePropertyResult(ruling, refusals)),
    harms,
    refusals,
    hasBaselineFailed:
      refusals !== undefined ||
      harms.some(({ trial }) => trial === baseline) ||
      baselineUnits.some(({ effects }) => effects.filter(({ harmless }) => !harmless).length > 1),
  };
}

/**
 * Decides one property's result. Any violation fails it. To pass, it must have been exercised, and no test of it may be
 * inconclusive.
 */
function decidePropertyResult(
  { name, harms, inconclusiveReasons, claim, tested }: InvariantResult,
  refusals: string | undefined,
): Property {
  const faults = harms.filter(({ excuse }) => !excuse).map(({ trial }) => trial.fault ?? "no fault");
  if (faults.length > 0)
    return { name, state: "violated", message: `Violated with ${[...new Set(faults)].join(", ")}.` };
  const weighed = decidePassedOrUntested({ name }, { claim, evidence: tested });
  if (refusals === undefined && inconclusiveReasons.length === 0) return weighed;
  const reasons = weighed.state === "not tested" ? [...inconclusiveReasons, weighed.message] : inconclusiveReasons;
  return { name, state: "not tested", message: refusals ?? [...new Set(reasons)].join(" ") };
}

/**
 * Without any fault, the service may reject this many requests, or this fraction if that is more. Beyond that, the test
 * is inconclusive.
 */
const MAX_REJECTED_REQUESTS = { units: 2, share: 0.05 };

function checkRejectionRate(units: readonly JobRecord[]): string | undefined {
  const offered = units.filter(({ accepted }) => accepted !== undefined).length;
  const refused = units.filter(({ accepted }) => accepted === false).length;
  if (refused <= Math.max(MAX_REJECTED_REQUESTS.units, MAX_REJECTED_REQUESTS.share * offered)) return undefined;
  return `${refused} of ${offered} requests were refused even without faults, so the run cannot test fault handling.`;
}

function groupViolationsIntoFailures<Seen extends ViolationEvent>(
  { incidents, trials }: AppRecord<Seen>,
  property: string,
): FailureWithEvents<Seen>[] {
  return trials.flatMap((trial) => {
    const own = incidents.filter((one) => one.property === property && one.trial === trial.id);
    return [...Map.groupBy(own, (one) => `${one.class} ${whyViolationIsAllowed(one, trial)}`).values()].map((same) => ({
      property,
      trial,
      kind: "incident",
      units: [],
      incidents: same,
      excuse: whyViolationIsAllowed(same[0]!, trial),
    }));
  });
}

function whyViolationIsAllowed({ property, atNs, isUnavoidable }: ViolationEvent, trial: Trial): Failure["excuse"] {
  if (isUnavoidable) return "unavoidable";
  if (trial.startNs === undefined || atNs < trial.startNs) return undefined;
  if (trial.tolerated) return "tolerated";
  return trial.losesWrites && property === "check" ? "lost writes" : undefined;
}
