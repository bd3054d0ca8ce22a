import { z } from "zod";

/**
 * One way in which a lock violated a property: its symptom, causes and preceding faults. The findings that a user has
 * accepted are matched against these.
 */
export const violationIncidentSchema = z.object({
  /** The tag of the symptom, such as `duplicates: concurrent`. */
  kind: z.string(),
  /** The findings that caused the violation, with the root cause last. Empty if its cause was not analyzed. */
  causes: z.array(z.string()),
  /**
   * The kinds of fault that preceded the violation, such as `redis-unavailable`. Absent if its cause was not analyzed.
   */
  faults: z.array(z.string()).optional(),
  message: z.string(),
});

export type ViolationIncident = z.infer<typeof violationIncidentSchema>;

/**
 * Deduplicates violations by symptom and cause. One is also dropped if the same violation occurred with only a subset
 * of its faults.
 */
export function deduplicateViolationIncidents<Some extends ViolationIncident>(incidents: readonly Some[]): Some[] {
  let kept: Some[] = [];
  for (const incident of incidents) {
    if (kept.some((other) => repeats(incident, other))) continue;
    kept = [...kept.filter((other) => !repeats(other, incident)), incident];
  }
  return kept;
}

const repeats = (incident: ViolationIncident, other: ViolationIncident): boolean =>
  incident.kind === other.kind &&
  incident.causes.join() === other.causes.join() &&
  (other.faults ?? []).every((name) => incident.faults?.includes(name));
