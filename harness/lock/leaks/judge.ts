// Turns the stored leak tests and waiters' figures into findings and properties.

import type { Finding } from "../../contracts/check.ts";
import { formatMilliseconds } from "../../core/words.ts";
import { isVersionAtLeast } from "../../redis/find-system.ts";
import { findingTag, toSentence } from "../../results/causes.ts";
import type { SourceExcerpt } from "../../results/common-schema.ts";
import { LONG_USE_CLASSES } from "../../results/leak-classes.ts";
import type { LeakTest, WaiterFigures } from "../../results/leak-schema.ts";
import { describeLeak, isEvalScriptLeak } from "../../results/leak-texts.ts";
import { decidePassedOrUntested } from "../../verdict/evidence.ts";
import type { Property } from "../../verdict/property.ts";
import { mergePropertyResults } from "../../verdict/verdict.ts";
import { provenCause } from "../checks/checker.ts";
import { progressChecker } from "../checks/progress.ts";
import { NO_LEAK } from "./terms.ts";

type LongUseFinding = Finding & { property: string; evidence: []; sources?: SourceExcerpt[] | undefined };

export interface JudgedLongUse {
  findings: LongUseFinding[];
  properties: Property[];
  leftOut: string[];
}

export function judgeLongUse(leaks: readonly LeakTest[], waiters: readonly WaiterFigures[]): JudgedLongUse {
  const findings = [
    ...leaks.flatMap(listLeakFindings),
    ...leaks.flatMap(listExhaustion),
    ...waiters.flatMap(listLostWakeUp),
  ];
  return {
    findings,
    properties: mergePropertyResults([...leaks.flatMap(listUnviolated), ...findings.map(toViolation)]),
    leftOut: leaks.flatMap(({ gaps }) => gaps.map((gap) => `leaks of ${gap}`)),
  };
}

/** The simulated Redis keeps every script of `EVAL`, as 7.0 does. On a newer server, they are no leak. */
export const withoutEvictedScripts = (leaks: readonly LeakTest[], redisVersion = "7.0"): LeakTest[] =>
  leaks.map((test) => ({
    ...test,
    found: test.found.filter((leak) => !(isEvalScriptLeak(leak) && isVersionAtLeast(redisVersion, "7.4"))),
  }));

function makeFinding(tag: keyof typeof LONG_USE_CLASSES, arm: string, property: string, message: string) {
  const [check = "", kind = ""] = tag.split(": ");
  const { why, fix } = LONG_USE_CLASSES[tag];
  const diagnosis = provenCause(why, fix);
  return {
    arm,
    check,
    class: kind,
    property,
    message,
    diagnosis,
    kind: "violation",
    count: 1,
    evidence: [],
  } satisfies LongUseFinding;
}

function listLeakFindings({ arm, found, callsPerMinute }: LeakTest): LongUseFinding[] {
  return [...Map.groupBy(found, ({ resource, what }) => (what === "scripts" ? what : resource))].map(
    ([resource, leaks]) => {
      const message = leaks.map((leak) => describeLeak(leak, callsPerMinute)).join(" ");
      const sources = leaks.flatMap(({ source }) => source ?? []);
      const finding = makeFinding(`hygiene: leaked ${resource}`, arm, NO_LEAK, message);
      return sources.length > 0 ? { ...finding, sources } : finding;
    },
  );
}

const listExhaustion = ({ arm, exhaustion }: LeakTest): LongUseFinding[] =>
  exhaustion === undefined ? [] : [makeFinding("hygiene: exhausted", arm, NO_LEAK, exhaustion)];

function listLostWakeUp({ arm, lostWakeUp }: WaiterFigures): LongUseFinding[] {
  if (!lostWakeUp) return [];
  const { command, sleptMs, hasGivenUp, situation } = lostWakeUp;
  const when =
    situation === "race"
      ? "The key was released just after a waiter had asked for it"
      : "Several callers waited for one key";
  const end = hasGivenUp ? "and then gave up" : "until the TTL would have ended";
  const message = `${when}. A waiter that had sent ${command} slept for ${formatMilliseconds(sleptMs)} beside the free key, ${end}.`;
  return [makeFinding("liveness: lost wake-up", arm, progressChecker.property, message)];
}

function listUnviolated({ arm, calls, doubt, inLongRun = [] }: LeakTest): Property[] {
  const named = { arm, name: NO_LEAK };
  if (doubt !== undefined) return [{ ...named, state: "not tested", message: toSentence(doubt) }];
  // A lock that the simulation could not call has only gaps.
  if (calls === 0 && inLongRun.length === 0) return [];
  return [decidePassedOrUntested(named, { claim: "lock: no leak", evidence: { "counts after calls": true } })];
}

/** These findings need no fault, and have no other cause. So accepting one covers both commands that test locks. */
function toViolation(finding: LongUseFinding): Property {
  const { arm, property: name, message } = finding;
  const kind = findingTag(finding);
  const incidents = [{ kind, causes: [kind], faults: [], message }];
  return { arm, name, state: "violated", message, findings: [kind], incidents };
}
