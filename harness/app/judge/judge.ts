import { groupBy } from "../../core/collections.ts";
import { weighEvidence } from "../../verdict/evidence.ts";
import type { Property } from "../../verdict/property.ts";
import { judgeGuarantee } from "./guarantee.ts";
import type { AppRecord, Harm, Incident, PropertyFindings, Trial, WorkUnit } from "./record.ts";
import { judgeRecovery } from "./recovery.ts";

/** A failure, with the incidents behind it if it has any. */
export type JudgedHarm<Seen> = Harm & { incidents?: readonly Seen[] };

export interface AppVerdict<Seen> {
  /** The final state of each property. Later steps change only its message. */
  properties: Property[];
  /** Violations and tolerated failures, sorted by severity and then by the number of affected jobs. */
  harms: JudgedHarm<Seen>[];
  /** True if faults would show nothing, because something is wrong without them. */
  hasBaselineFailed: boolean;
  /** Says that more than a few requests were refused without any fault. Absent if they were not. */
  refusals?: string | undefined;
}

const SEVERITY_ORDER: readonly Harm["kind"][] = [
  "stuck process",
  "stuck data",
  "stuck",
  "lost",
  "keeps losing",
  "twice",
  "incident",
  "slow",
];

/** Says for each property whether it held. A pure function of the ledger, the trials and the incidents. */
export function judgeApp<Seen extends Incident>(record: AppRecord<Seen>): AppVerdict<Seen> {
  const { guarantee, ledger, trials, incidentProperties } = record;
  const baseline = trials.find(({ fault }) => fault === null);
  if (!baseline) return { properties: [], harms: [], hasBaselineFailed: false };
  const baselineUnits = ledger.filter(({ trial }) => trial === baseline.id);
  const refusals = findRefusals(baselineUnits);
  const rulings = [
    ...(guarantee ? [judgeGuarantee(record, guarantee)] : []),
    ...(trials.length > 1 ? [judgeRecovery(record)] : []),
    ...incidentProperties.map(({ name, claim, tested, inconclusiveReason }) => ({
      name,
      claim,
      tested,
      inconclusiveReasons: inconclusiveReason ? [inconclusiveReason] : [],
      harms: judgeIncidents(record, name),
    })),
  ];
  const harms = rulings
    .flatMap((ruling) => ruling.harms)
    .sort((a, b) => SEVERITY_ORDER.indexOf(a.kind) - SEVERITY_ORDER.indexOf(b.kind) || b.units.length - a.units.length);
  return {
    properties: rulings.map((ruling) => decide(ruling, refusals)),
    harms,
    refusals,
    hasBaselineFailed:
      refusals !== undefined ||
      harms.some(({ trial }) => trial === baseline) ||
      baselineUnits.some(({ effects }) => effects.filter(({ harmless }) => !harmless).length > 1),
  };
}

/** A violation fails the property. Otherwise it passes only if nothing was inconclusive and there is enough evidence. */
function decide(
  { name, harms, inconclusiveReasons, claim, tested }: PropertyFindings,
  refusals: string | undefined,
): Property {
  const faults = harms.filter(({ excuse }) => !excuse).map(({ trial }) => trial.fault ?? "no fault");
  if (faults.length > 0)
    return { name, state: "violated", message: `Violated with ${[...new Set(faults)].join(", ")}.` };
  const weighed = weighEvidence({ name }, { claim, evidence: tested });
  if (refusals === undefined && inconclusiveReasons.length === 0) return weighed;
  const reasons = weighed.state === "not tested" ? [...inconclusiveReasons, weighed.message] : inconclusiveReasons;
  return { name, state: "not tested", message: refusals ?? [...new Set(reasons)].join(" ") };
}

/** The baseline may reject this many requests, or this share if that is more. */
const TOLERATED_REFUSALS = { units: 2, share: 0.05 };

function findRefusals(units: readonly WorkUnit[]): string | undefined {
  const offered = units.filter(({ accepted }) => accepted !== undefined).length;
  const refused = units.filter(({ accepted }) => accepted === false).length;
  if (refused <= Math.max(TOLERATED_REFUSALS.units, TOLERATED_REFUSALS.share * offered)) return undefined;
  return `${refused} of ${offered} requests were refused without any fault, so the run tests nothing.`;
}

function judgeIncidents<Seen extends Incident>(
  { incidents, trials }: AppRecord<Seen>,
  property: string,
): JudgedHarm<Seen>[] {
  return trials.flatMap((trial) => {
    const own = incidents.filter((one) => one.property === property && one.trial === trial.id);
    return [...groupBy(own, (one) => `${one.class} ${excuseIncident(one, trial)}`).values()].map((same) => ({
      property,
      trial,
      kind: "incident",
      units: [],
      incidents: same,
      excuse: excuseIncident(same[0]!, trial),
    }));
  });
}

function excuseIncident({ property, atNs, isUnavoidable }: Incident, trial: Trial): Harm["excuse"] {
  if (isUnavoidable) return "unavoidable";
  if (trial.startNs === undefined || atNs < trial.startNs) return undefined;
  if (trial.tolerated) return "tolerated";
  return trial.losesWrites && property === "check" ? "lost writes" : undefined;
}
