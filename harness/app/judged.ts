import type { Finding } from "../contracts/check.ts";
import { tagOf } from "../results/causes.ts";
import type { Limit, Property } from "../verdict/property.ts";

/** What one property adds to the result. */
export interface JudgedProperty {
  property: Property;
  findings: Finding[];
  limits: Limit[];
}

interface Facts {
  /** The violations. The first ones of each check make the message. */
  findings?: readonly Omit<Finding, "arm">[];
  /** Why the run could not tell. */
  doubts?: readonly string[];
  limits?: readonly string[];
  tested: Record<string, number>;
  /** Proof of a violation that is no event. */
  lines?: readonly string[] | undefined;
}

/** A violation decides. Otherwise a doubt does. */
export function judged(
  name: string,
  { findings: found = [], doubts = [], limits = [], tested, lines }: Facts,
): JudgedProperty {
  const findings = found.map((finding) => ({ ...finding, arm: "app" }));
  const ofEachCheck = findings.filter(({ check }, index) => findings.findIndex((one) => one.check === check) === index);
  const property: Property =
    findings.length > 0
      ? {
          name,
          state: "violated",
          message: ofEachCheck.map(({ message }) => message).join(" "),
          findings: findings.map(tagOf),
          ...(lines && { evidence: [...lines] }),
        }
      : doubts.length > 0
        ? { name, state: "not tested", message: [...new Set(doubts)].join(" ") }
        : { name, state: "held", tested };
  return { property, findings, limits: [...new Set(limits)].map((message) => ({ property: name, message })) };
}

export const listOf = (list: unknown): string[] => (Array.isArray(list) ? list.map(String) : []);
