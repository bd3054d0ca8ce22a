import { listPropertyNamesInState } from "../../../reports/summary/properties.ts";
import type { Finding } from "../../contracts/check.ts";
import type { ExploreResult } from "../../results/explore-schema.ts";
import type { Property } from "../../verdict/property.ts";
import { verdictOf } from "../../verdict/verdict.ts";

/**
 * Derives a lock search's status and explanation from its properties.
 * @param tried the search's extent, such as `300 schedules`
 */
export function statusOfSearch(properties: Property[], tried: string): Pick<ExploreResult, "status" | "statusReason"> {
  const status = verdictOf(properties);
  const reasons = properties.flatMap((row) => (row.state === "not tested" ? [row.message] : []));
  const statusReason = {
    passed: `No property was violated in ${tried}.`,
    failed: `The lock violated ${listPropertyNamesInState("violated", properties)}.`,
    unknown: [...new Set(reasons)].join(" ") || "No worker got the lock in any schedule.",
  }[status];
  return { status, statusReason };
}

export const toStoredFinding = (finding: Finding) => ({
  ...finding,
  evidence: finding.evidence.map((event) => ({ ...event })),
});
