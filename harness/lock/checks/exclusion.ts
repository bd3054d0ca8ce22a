import type { Check, Evidence, Finding } from "../../contracts/check.ts";
import type { FaultDetail, HistoryEvent } from "../../contracts/history.ts";
import { greatest, groupBy } from "./collections.ts";
import { commandOf, count, duration, endsAfter, excerpt, withArticle, withEnd, worker } from "./findings.ts";
import { lastStoredKeyOf, renewalOf } from "./hold-commands.ts";
import type { Lease } from "./overlap-mistakes.ts";
import { type Overlap, overlapsOf } from "./overlaps.ts";
import { isChange, isTry } from "./redis-commands.ts";
import { lateByMachineMs } from "./renewal.ts";
import { type Execution, indexRound, lockRounds } from "./round-index.ts";
import { carriedOutNs } from "./trace-times.ts";

/**
 * At most one execution at a time believes that it holds a key. `overlaps.ts` finds the holds that break this rule, and their cause. This
 * file puts them into words.
 */
export const exclusion: Check = {
  name: "exclusion",
  summary: "Only one worker at a time holds a lock",
  classes: {
    "broken promise": {
      title: "Two workers held the same lock at the same time",
      why: "The lock let a second worker in, although the first one could still rely on it. The lock itself is wrong.",
      fix: "Follow the steps: which command gives the key to the second worker, or takes it from the first? Correct the lock there, or use another one. If the key expired, the renewals stopped or came too late: go on after an error or a late answer, and tell the job when the lock is lost.",
      followsFrom: [
        "validity: no key",
        "validity: no majority",
        "validity: another's key",
        "validity: dead grant",
        "validity: long promise",
        "ownership: deleted",
        "ownership: replaced",
        "renewal: ran out",
      ],
    },
    "released early": {
      title: "Two workers held the same lock, because it was released while a job still ran",
      why: "The worker that had the lock deleted the key in Redis before its job had ended. So the next worker could take it.",
      fix: "Find the code that sends this command too early. If your lock runs a function, it must wait for it before the release: in a `try` block, write `return await work()`, not `return work()`. If another job of the same process sent it, keep the token with each hold, and not with the key.",
      followsFrom: ["exclusion: same holder", "ownership: deleted"],
    },
    "same holder": {
      title: "Two jobs of one worker held the same lock at the same time",
      why: "For both jobs, the lock sent Redis the same value to say who the holder is. So it took the second job for the holder, and let it in.",
      fix: "Make a new random value for each acquire, not one for each process. If a job may acquire a lock that it already has, tell the jobs of a process apart, such as with AsyncLocalStorage.",
    },
    "expired hold": {
      title: "Two workers held the same lock, because a lease had ended",
      why: "One worker went on working after its lease had ended. The key was free by then, and another worker took it.",
      fix: "Renew the lock while the job runs, or take a TTL that is longer than the longest job. If the renewals fail, stop the job before the lease ends. A worker that stands still cannot renew: only a fencing token that the resource checks helps then.",
      followsFrom: ["renewal: ran out", "renewal: shortened lease", "validity: short lease", "validity: dead grant"],
      outlivedLease: true,
      harmlessWhenFenced: true,
      timed: true,
    },
    "broken assumption": {
      title: "Two workers held the same lock, because Redis lost the key or its clock moved",
      why: "A lock in Redis relies on a server that keeps its keys and measures time correctly. A fault took this away, and the first lease ended too early.",
      fix: "Let the resource check a fencing token, and keep the counter of the tokens where such a fault cannot reach it. A longer TTL or renewal does not help.",
    },
    "worker's clock": {
      title: "Two workers held the same lock, because the lock trusted a worker's clock",
      why: "The wall clock of a worker may be wrong, and it may jump. The lock used it to decide until when a lease runs.",
      fix: "Let Redis end the lease (SET with PX). If a script compares times, take them from Redis (TIME). Measure time in the worker with a monotonic clock, such as performance.now().",
    },
  },
  gravest: ["broken promise", "released early", "same holder"],
  check(run) {
    const overlaps = lockRounds(run)
      .flatMap((armRound) => overlapsOf(indexRound(armRound), run))
      .filter((overlap) => machineDelayOf(overlap) === undefined);
    const groups = groupBy(overlaps, (overlap) =>
      [overlap.index.armRound.arm, overlap.class, "assumption" in overlap ? overlap.assumption.name : ""].join("\n"),
    );
    return [...groups.values()].map(toFinding);
  },
  doubts(run) {
    return lockRounds(run).flatMap((armRound): string[] => {
      const late = overlapsOf(indexRound(armRound), run).find((overlap) => machineDelayOf(overlap) !== undefined);
      if (!late) return [];
      const { earlier, later, startNs, endNs } = late;
      return [
        `The machine was too busy: ${holders(earlier.execution, later.execution)} both held ${earlier.key} for ${duration(endNs - startNs)}, and ${worker(earlier.execution)} had to wait up to ${duration(machineDelayOf(late)! * 1e6)} for a processor when it wanted to renew its lock.`,
      ];
    });
  },
};

/** For a lock that renews itself: how long a busy machine delayed the worker, ms. Undefined: the machine is not the reason. */
function machineDelayOf({ index, earlier, class: kind }: Overlap): number | undefined {
  const isAboutTime = kind === "broken promise" || kind === "expired hold";
  return isAboutTime && renewalOf(index) === "auto" ? lateByMachineMs(index, earlier) : undefined;
}

function toFinding(overlaps: readonly Overlap[]): Finding {
  const longest = greatest(overlaps, ({ startNs, endNs }) => endNs - startNs);
  const { index, earlier, later } = longest;
  const [first, second] = [earlier.execution, later.execution];
  const others = overlaps.length > 1 ? ` ${count(overlaps.length, "overlap")} in all; this one is the longest.` : "";
  return {
    check: exclusion.name,
    class: longest.class,
    arm: index.armRound.arm,
    count: overlaps.length,
    message:
      `${holders(first, second)} both held ${earlier.key} for ` +
      `${duration(longest.endNs - longest.startNs)}: ${reason(longest)}.${describeTakeover(longest)}${others}`,
    evidence: evidenceOf(longest),
  };
}

function holders(first: Execution, second: Execution): string {
  const [one, other] = [worker(first), worker(second)];
  return one === other ? `Two executions of ${one}` : `${one} and ${other}`;
}

function reason(overlap: Overlap): string {
  switch (overlap.class) {
    case "expired hold":
      return whyExpired(overlap.lease, overlap.startNs);
    case "broken assumption":
      return `${withArticle(overlap.assumption.name)} had happened in between`;
    case "broken promise":
      return overlap.lease.promise.basis === "automatic renewal"
        ? `${worker(overlap.earlier.execution)} had not been told that its lock was lost`
        : "the leases of both still ran";
    default:
      return overlap.reason;
  }
}

function whyExpired({ hold, promise }: Lease, atNs: number): string {
  const [holder, since] = [worker(hold.execution), duration(atNs - promise.endNs)];
  // A lock that renews itself loses its hold only when its process, Redis or the network between them stands still.
  if (promise.basis === "automatic renewal") {
    const { effects }: Partial<FaultDetail> = promise.from.detail ?? {};
    if (effects?.worker !== undefined) return `${holder} had stopped ${since} earlier, and could not renew its lease`;
    const cause = effects?.server === undefined ? "the network had held up its commands" : "Redis had stopped";
    return `${cause} ${since} earlier, and ${holder} could not renew its lease`;
  }
  return `the lease of ${holder} had expired ${since} earlier`;
}

/**
 * Which commands took the key from the first worker and gave it to the second, as a sentence. Empty if the trace does
 * not show them.
 */
function describeTakeover({ index, earlier, later, class: kind }: Overlap): string {
  const before = lastStoredKeyOf(index, earlier);
  const end = before?.end;
  const set = lastStoredKeyOf(index, later)?.set;
  if (kind !== "broken promise" || !set) return "";
  const [first, second] = [worker(earlier.execution), worker(later.execution)];
  if (!end || end.event === set || end.event.atNs > later.startNs)
    return ` ${commandOf(set)} gave the key to ${second}.`;
  const given = `${commandOf(set)} gave it to ${second}`;
  if (end.how !== "expired") return ` The key of ${first} was ${end.how} by ${commandOf(end.event)}, and ${given}.`;
  const last = before?.extensions.at(-1);
  const renewed = last
    ? `${duration(end.event.atNs - carriedOutNs(index)(last))} after its last renewal (${commandOf(last)})`
    : "and no command had renewed it";
  return ` The key of ${first} had expired in Redis, ${renewed}. Then ${given}.`;
}

function evidenceOf(overlap: Overlap): Evidence[] {
  const { earlier, later, endNs } = overlap;
  const ending = earlier.endNs === endNs ? earlier : later;
  const events = excerpt(
    [earlier.acquire.invoke, `${worker(earlier.execution)} asks for ${earlier.key}`],
    [earlier.acquire.end, `${worker(earlier.execution)} is granted ${earlier.key}`],
    ...eventsOfCause(overlap),
    [later.acquire.end, `${worker(later.execution)} is granted ${later.key} too, while the first still holds it`],
    [ending.endEvent, `${worker(ending.execution)} ends its hold (${ending.endedBy}): only now is there one holder`],
  );
  const held = [earlier, later].reduce(
    (all, hold) => withEnd(all, hold.acquire.end, "holdEndsAtNs", hold.endNs),
    events,
  );
  if (overlap.class !== "expired hold") return held;
  const { hold, promise } = overlap.lease;
  return withEnd(held, hold.acquire.end, "promiseEndsAtNs", promise.endNs);
}

type NotedEvent = [event: HistoryEvent | undefined, note: string];

function eventsOfCause(overlap: Overlap): NotedEvent[] {
  switch (overlap.class) {
    case "expired hold": {
      const { hold, promise } = overlap.lease;
      const holder = worker(hold.execution);
      const leftNs = promise.endNs - promise.from.atNs;
      const note =
        leftNs >= 0 ? endsAfter(`the lease of ${holder}`, leftNs) : `${holder} got the lock after its lease had ended`;
      return [[promise.from, note]];
    }
    case "broken assumption":
      return [[overlap.assumption.event, overlap.assumption.name]];
    case "broken promise":
      return takeoverCommands(overlap);
    default:
      return [[overlap.event, overlap.note]];
  }
}

/** If it is not known which command gave the key away, the evidence shows at most this many candidates. */
const MAX_COMMANDS = 4;

/** The commands that gave the key to the second worker while the first worker still relied on its lease. */
function takeoverCommands({ index, earlier, later }: Overlap): NotedEvent[] {
  const [first, second] = [worker(earlier.execution), worker(later.execution)];
  const { end, extensions = [] } = lastStoredKeyOf(index, earlier) ?? {};
  const { set } = lastStoredKeyOf(index, later) ?? {};
  if (set === undefined) {
    const atNs = carriedOutNs(index);
    return index.trace
      .filter((event) => event.key === later.key && isChange(event))
      .filter((event) => atNs(event) > earlier.startNs && atNs(event) < later.startNs)
      .slice(-MAX_COMMANDS)
      .map((event) => [event, `this ${isTry(event) ? "asks for" : "changes"} the key while ${first} has the lock`]);
  }
  const isGone = end && end.event !== set && end.event.atNs <= later.startNs;
  return [
    [isGone && end.how === "expired" ? extensions.at(-1) : undefined, `${first} renews its key for the last time`],
    [isGone ? end.event : undefined, `the key of ${first} is gone here: ${end?.how}`],
    [set, `this command gives the key to ${second}`],
  ];
}
