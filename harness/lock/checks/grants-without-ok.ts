// A lock that fails open makes one mistake: it grants the lock without an OK from Redis. Two holders, a duplicate job,
// and a key that nobody renews or releases all follow from that event. This file finds the event, so that its
// consequences count as one defect.

import type { FaultEffects } from "../../contracts/fault.ts";
import type { FaultWindow, TimeSpan } from "../../history/fault-windows.ts";
import type { KeyLifetime } from "../../history/keys.ts";
import { KEYLESS_GRANT_TAGS } from "../../results/causes.ts";
import { type ClassifiedAnomaly, observation, workerName } from "./checker.ts";
import { listCommandsHitByFault } from "./fault-hits.ts";
import type { LockHold } from "./holds.ts";
import type { LockRound } from "./round.ts";
import { FAIL_CLOSED_ADVICE, validGrantChecker } from "./valid-grant.ts";

const TAG = "validity: no OK";
/** A command reaches the server at most this long after the proxy has seen it. */
const SAME_COMMAND_NS = 1e6;

/**
 * These checks detect a second mistake, such as deleting another holder's key, even if the same job was granted without
 * an OK.
 */
const INDEPENDENT_CHECKS = /^(ownership|hang|hygiene):/;

export const makesRedisUnavailable = ({ server, link, holdsReplies }: FaultEffects): boolean =>
  Boolean(server || link || holdsReplies);

export const mayFollowGrant = ({ tag }: ClassifiedAnomaly): boolean =>
  !KEYLESS_GRANT_TAGS.includes(tag) && !INDEPENDENT_CHECKS.test(tag);

/**
 * Lists the grants without an OK that preceded a violation, and that the check for valid grants has not reported. That
 * check needs proof that the key was absent. These grants only explain a violation, so they are warnings, and never
 * change a verdict.
 */
export function listUnreportedGrants(cases: readonly ClassifiedAnomaly[]): ClassifiedAnomaly[] {
  const violations = cases.filter((one) => one.kind === "violation" && mayFollowGrant(one));
  const reported = cases.filter(({ tag, kind }) => kind !== "limit" && KEYLESS_GRANT_TAGS.includes(tag));
  const explained = new Set(reported.map(({ executions }) => executions[0]));
  const unexplained = violations.filter(({ executions }) => !executions.some((one) => explained.has(one)));
  return [...Map.groupBy(unexplained, ({ round }) => round)].flatMap(([round, own]) => {
    const endsNs = new Map(own.flatMap(({ executions, atNs }) => executions.map((one) => [one, atNs + round.errorNs])));
    return round.holds
      .filter((hold) => hold.startNs <= (endsNs.get(hold.execution) ?? -1) && lacksOk(round, hold))
      .map((hold) => describeGrant(round, hold));
  });
}

const acquireSpanOf = ({ acquire, startNs }: LockHold): TimeSpan => ({
  startNs: acquire.invoke?.atNs ?? startNs,
  endNs: startNs,
});

/**
 * True if Redis had failed, and the worker took the lock although no majority of the servers can have confirmed a key
 * for it.
 */
function lacksOk(round: LockRound, hold: LockHold): boolean {
  const { key, execution, errorNs } = hold;
  const { decides, usesRedis, isSimulated } = round.capabilities;
  const asking = acquireSpanOf(hold);
  // A missing key is evidence only if the trace tracks the lock's keys. A simulated Redis may also have refused all
  // writes.
  const areKeysKnown = round.isFollowed || (isSimulated === true && round.plan.trace === true);
  const outage = findOutage(round, hold);
  if (!decides || !usesRedis || !areKeysKnown || !outage) return false;
  const mayBeConfirmed = (entry: KeyLifetime): boolean =>
    (round.holderOf(entry) ?? hold) === hold &&
    (entry.written.worker ?? execution.worker) === execution.worker &&
    !round.isOfKilledProcess(entry, execution) &&
    entry.startNs >= asking.startNs - errorNs &&
    entry.startNs <= lastReplyNs(hold) + errorNs + round.errorNs;
  // The worker's last reply may belong to another command, such as the handshake of a new connection.
  const hasLostReply = ({ startNs }: KeyLifetime): boolean =>
    round.capabilities.nodes === 1 &&
    lastReplyNs(hold) < hold.startNs &&
    listCommandsHitByFault(outage).some(({ atNs }) => Math.abs(atNs - startNs) < SAME_COMMAND_NS);
  const confirmed = round.entriesNamed(key).filter((entry) => mayBeConfirmed(entry) && !hasLostReply(entry));
  return new Set(confirmed.map(({ node }) => node)).size < round.quorum && !round.isUnknown(key, asking);
}

/**
 * When the worker last received a reply before its grant. Only a simulation records that, so it defaults to the grant's
 * time.
 */
const lastReplyNs = ({ startNs, acquire }: LockHold): number => startNs - Number(acquire.end.detail?.silentForNs ?? 0);

const pausesWorker = ({ effects }: FaultWindow): boolean =>
  effects.worker === "stopped" || effects.worker === "blocked";

/**
 * Finds the fault that kept Redis's answer from an acquire. If the acquire got no reply at all, that includes an
 * earlier fault, after which the client waits to reconnect, and a worker pause, after which a timeout expires before
 * the reply is read.
 */
function findOutage(round: LockRound, hold: LockHold): FaultWindow | undefined {
  const { startNs, endNs } = acquireSpanOf(hold);
  const hadNoReply = lastReplyNs(hold) <= startNs;
  return round
    .faultsDuring({ startNs: hadNoReply ? 0 : startNs, endNs }, hold.execution.worker)
    .findLast(
      (fault) =>
        makesRedisUnavailable(fault.effects) ||
        (hadNoReply && pausesWorker(fault) && fault.endNs > startNs && fault.startNs < endNs),
    );
}

function describeGrant(round: LockRound, hold: LockHold): ClassifiedAnomaly {
  const { execution, acquire, key, startNs } = hold;
  const text = validGrantChecker.classes[TAG]!;
  return {
    tag: TAG,
    kind: "warning",
    property: validGrantChecker.property,
    round,
    text,
    atNs: startNs,
    executions: [execution],
    message: () => `${workerName(execution)} was granted ${key}, although Redis had not confirmed its key.`,
    diagnosis: () => observation(text.why, FAIL_CLOSED_ADVICE),
    notes: () => [
      [acquire.invoke, `${workerName(execution)} asks for ${key}`],
      [findOutage(round, hold)?.injected, "a fault begins"],
      [acquire.end, "and it is granted"],
    ],
  };
}

/**
 * True if a worker pause overlapped a job's acquire. The client's timeout may then have expired, as if Redis had not
 * answered.
 */
export const wasPausedInAcquire = ({ round, executions }: ClassifiedAnomaly): boolean =>
  round.holds
    .filter(({ execution }) => execution === executions[0])
    .flatMap((hold) => round.faultsDuring({ ...acquireSpanOf(hold), endNs: hold.startNs - 1 }, hold.execution.worker))
    .some(pausesWorker);
