// Some warnings describe a command that is unsafe only if it races with another worker. Only the search can force that
// race.
import type { Finding } from "../contracts/check.ts";
import { findingTag } from "../results/causes.ts";
import type { Property } from "../verdict/property.ts";
import { needsFollowUp } from "../verdict/warnings.ts";

type Untested = Extract<Property, { state: "not tested" }>;

/**
 * Returns an untested property for each such warning about a lock that was not searched.
 * @param searched the names of the locks that were searched in virtual time
 */
export const listUnsettledWarnings = (warnings: readonly Finding[], searched: readonly string[]): Untested[] =>
  warnings
    .filter((finding) => needsFollowUp(findingTag(finding)) && !searched.includes(finding.arm))
    .map(({ arm, property, check, message, diagnosis }) => ({
      arm,
      name: property ?? check,
      state: "not tested",
      message:
        `${message} Only the search in virtual time can show that this is harmless, and it did not run. ${diagnosis?.fix ?? ""}`.trim(),
    }));
