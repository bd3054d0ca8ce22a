import type { FindingClass } from "../../harness/contracts/check.ts";
import { findingTag } from "../../harness/results/causes.ts";

/** The finding fields needed to look up its title and explanation. */
export interface FindingTextLookup {
  check: string;
  class: string;
  /** The finding's kind. Its absence identifies a result from an older version. */
  kind?: string | undefined;
  evidence?: readonly {
    atNs: number;
    op?: string;
    phase?: string;
    worker?: number;
    detail?: Record<string, unknown> | undefined;
  }[];
}

const unchecked = (verb: string, act: string, step: string) => ({
  title: `A worker ${verb} a lock that may belong to another worker`,
  why: `The ownership check and the ${step} must be one atomic step. If the check is missing, or is a separate command, the key can belong to another worker by then.`,
  fix: `Compare the token and ${act} the key in one Lua script.`,
});

/** Finding texts for older results, which did not record who sent each command and so need different explanations. */
const OLDER: Readonly<Record<string, Partial<FindingClass>>> = {
  "ownership: deleted": unchecked("deleted", "delete", "deletion"),
  "ownership: extended": unchecked("extended", "extend", "extension"),
  "ownership: replaced": {
    title: "A key was overwritten while a worker held it",
    why: "The command wrote a new value without checking who owned the key.",
    fix: "Take the key with SET NX, and renew it with a Lua script that compares the token first.",
  },
  "liveness: left by a release": {
    followsFrom: [
      "orphan lock: renewed after a failed release",
      "hygiene: renewal after release",
      "ownership: extended",
      "orphan lock: no TTL",
    ],
  },
};

/** Returns the text overrides for a finding that an older version stored, if any apply. */
export function legacyFindingText(finding: FindingTextLookup): Partial<FindingClass> | undefined {
  const { check, kind, evidence } = finding;
  if (kind !== undefined || evidence === undefined) return undefined;
  const holder = evidence.find(({ op, phase }) => op === "acquire" && phase === "ok")?.worker;
  const sender = evidence.findLast(({ op }) => op === "trace")?.detail?.worker;
  const showsTheft = holder !== undefined && sender !== undefined && sender !== holder;
  return check === "ownership" && showsTheft ? undefined : OLDER[findingTag(finding)];
}
