import type { Check, CheckedRun } from "../../contracts/check.ts";
import type { HistoryEvent } from "../../contracts/history.ts";
import { greatest, groupBy } from "../../core/collections.ts";
import { withArticle } from "../../core/words.ts";
import { brokenAssumptionsBetween } from "../../history/fault-windows.ts";
import { indexRound, lockRounds, type RoundIndex } from "../../history/round-index.ts";
import { type Case, excerpt, findingsOf, worker } from "./findings.ts";
import { renewalOf } from "./hold-commands.ts";
import { type Hold, holdsOf, promiseOf } from "./holds.ts";
import { serverKeys } from "./server-keys.ts";

type Broken = Case & { class: keyof typeof CLASSES };

const COUNT_WITH_THE_KEY =
  "Count the token up in the same step that takes the key: one Lua script with SET NX and INCR. Keep the counter without a TTL.";

const CLASSES = {
  "worker's clock": {
    title: "The fencing tokens come from the clocks of the workers, and do not rise",
    why: "Each worker takes the time of day as its token. The clocks differ, so a later holder can get a lower token, or the same one. Then the resource refuses the new holder, and accepts the old one.",
    fix: `Use no time as a fencing token. ${COUNT_WITH_THE_KEY}`,
  },
  "token not unique": {
    title: "Two holders got the same fencing token",
    why: "The resource cannot tell the old holder from the new one, so it accepts late writes. Often the counter has expired, or was deleted with the lock.",
    followsFrom: ["fencing: token went backwards"],
    fix: COUNT_WITH_THE_KEY,
  },
  "token went backwards": {
    title: "A later holder got a lower fencing token",
    why: "The resource refuses the new holder and accepts the old one. This happens if the counter is lost, if it is not counted where the key is taken, or if the token is no counter at all.",
    followsFrom: ["fencing: worker's clock"],
    fix: COUNT_WITH_THE_KEY,
  },
  "token out of order": {
    title: "The fencing tokens do not follow the order of the holders",
    why: "In Redis the key passed from the holder of a higher token to the holder of a lower one. Either the counter was lost, or it is not counted in the step that takes the key.",
    followsFrom: ["fencing: worker's clock", "fencing: token went backwards"],
    fix: COUNT_WITH_THE_KEY,
  },
  "owner refused": {
    title: "The write of the rightful holder was refused",
    why: "An earlier holder, whose lease was over, had a higher fencing token. The resource therefore took the rightful holder for a late one.",
    followsFrom: ["fencing: token went backwards", "fencing: token out of order"],
    fix: COUNT_WITH_THE_KEY,
  },
  "late write accepted": {
    title: "A late write was accepted",
    why: "A newer holder already had a higher fencing token, and the resource did not check tokens in this run (--fencing off).",
    fix: "Let the resource remember the highest token that it has seen, and refuse lower ones.",
    followsFrom: ["exclusion"],
  },
} as const;

/** Each grant of a key gets a higher fencing token than the one before, so that the resource can refuse late writes. */
export const fencing: Check = {
  name: "fencing",
  summary: "Each new holder gets a higher fencing token, and only late holders are refused",
  classes: CLASSES,
  check(run) {
    const broken = lockRounds(run).flatMap((armRound) => brokenIn(indexRound(armRound), run));
    return findingsOf(fencing.name, broken);
  },
};

type FencedHold = Hold & { fence: number };

function brokenIn(index: RoundIndex, run: CheckedRun): Broken[] {
  const fenced = holdsOf(index).flatMap((hold): FencedHold[] => {
    const fence = hold.acquire.end.fencingToken;
    return fence === undefined ? [] : [{ ...hold, fence }];
  });
  if (fenced.length === 0) return [];
  const byKey = groupBy(fenced, ({ key }) => key);
  const broken = [
    ...[...byKey.values()].flatMap((holds) => [...notUnique(index, holds), ...backwards(index, holds)]),
    ...[...byKey.entries()].flatMap(([key, holds]) => outOfOrder(index, key, holds)),
    ...refusedOwners(index, byKey, run),
  ];
  return [
    ...(areFromClocks(fenced) ? broken.map((each): Broken => ({ ...each, class: "worker's clock" })) : broken),
    ...(run.plan.fencing === "off" ? lateWrites(index, byKey) : []),
  ];
}

/** The times of two tokens may differ by this much, and still come from one clock, ms. */
const CLOCKS_APART_MS = 500;

/**
 * True if each token equals its worker's wall clock during the acquire, in s, ms or µs. The tokens must not fit one
 * clock, because this could be the clock of Redis.
 */
function areFromClocks(holds: readonly FencedHold[]): boolean {
  return [1_000, 1, 0.001].some((unitMs) => {
    // Each token was read from a clock during its acquire. These are the limits of this clock's offset from the time of the run.
    const ranges = holds.map(({ fence, acquire: { end, invoke = end } }) => ({
      leastMs: fence * unitMs - end.atNs / 1e6,
      mostMs: (fence + 1) * unitMs - invoke.atNs / 1e6,
      ownMs: (end.wallMs ?? Number.NaN) - end.atNs / 1e6,
    }));
    const fitsOwn = ranges.every(
      ({ leastMs, mostMs, ownMs }) => ownMs >= leastMs - 1 && ownMs <= mostMs + CLOCKS_APART_MS,
    );
    const apartMs =
      greatest(ranges, ({ leastMs }) => leastMs).leastMs - greatest(ranges, ({ mostMs }) => -mostMs).mostMs;
    return fitsOwn && apartMs >= CLOCKS_APART_MS;
  });
}

function notUnique(index: RoundIndex, holds: readonly FencedHold[]): Broken[] {
  return [...groupBy(holds, ({ fence }) => String(fence)).values()]
    .filter((same) => same.length > 1)
    .map(([first, second]) => ({
      index,
      class: "token not unique",
      weight: 0,
      message: `Two grants of ${first!.key} carried the fencing token ${first!.fence}${afterFaultText(index, first!, second!)}.`,
      evidence: () =>
        excerpt(
          [first!.acquire.end, `granted with token ${first!.fence}`],
          [second!.acquire.end, `granted with token ${second!.fence} again`],
        ),
    }));
}

/** A grant must have a higher token than every grant that had returned before its acquire was called. */
function backwards(index: RoundIndex, holds: readonly FencedHold[]): Broken[] {
  const broken: Broken[] = [];
  const byCall = holds.toSorted((a, b) => calledNs(a) - a.errorNs - (calledNs(b) - b.errorNs));
  const byReturn = holds.toSorted((a, b) => a.startNs + a.errorNs - (b.startNs + b.errorNs));
  let returned = 0;
  let highest: FencedHold | undefined;
  for (const hold of byCall) {
    for (; returned < byReturn.length; returned += 1) {
      const other = byReturn[returned]!;
      if (other.startNs + other.errorNs >= calledNs(hold) - hold.errorNs) break;
      if (!highest || other.fence > highest.fence) highest = other;
    }
    const higher = highest;
    if (!higher || higher.fence <= hold.fence) continue;
    broken.push({
      index,
      class: "token went backwards",
      weight: 0,
      message: `${hold.key} was granted with token ${hold.fence} after it had been granted with ${higher.fence}${afterFaultText(index, higher, hold)}.`,
      evidence: () =>
        excerpt(
          [higher.acquire.end, `granted with token ${higher.fence}`],
          [hold.acquire.invoke, "the next acquire begins only now"],
          [hold.acquire.end, `and granted with token ${hold.fence}`],
        ),
    });
  }
  return broken;
}

/** In the order in which the key changed hands on a server, the tokens must rise. This needs the command trace. */
function outOfOrder(index: RoundIndex, key: string, holds: readonly FencedHold[]): Broken[] {
  const byToken = new Map(holds.map((hold) => [hold.acquire.end.token, hold]));
  const broken: Broken[] = [];
  const storedKeys = serverKeys(index).storedKeys.filter((stored) => stored.key === key);
  for (const onNode of groupBy(storedKeys, ({ node }) => String(node)).values()) {
    let before: { hold: FencedHold; event: HistoryEvent } | undefined;
    for (const { token, set: event } of onNode) {
      const hold = byToken.get(token);
      if (!hold) continue;
      const former = before;
      if (former && hold.fence < former.hold.fence) {
        broken.push({
          index,
          class: "token out of order",
          weight: 0,
          message: `At the server ${key} went from token ${former.hold.fence} to token ${hold.fence}${afterFaultText(index, former.hold, hold)}.`,
          evidence: () =>
            excerpt(
              [former.event, `the key's owner is now the holder of token ${former.hold.fence}`],
              [event, `its owner is now the holder of token ${hold.fence}`],
              [former.hold.acquire.end, `granted with token ${former.hold.fence}`],
              [hold.acquire.end, `granted with token ${hold.fence}`],
            ),
        });
      }
      before = { hold, event };
    }
  }
  return broken;
}

/**
 * Finds writes that were refused although the lease of the writer still ran. A holder whose lease was over had the higher
 * token.
 */
function refusedOwners(index: RoundIndex, byKey: ReadonlyMap<string, FencedHold[]>, { plan }: CheckedRun): Broken[] {
  const renewsByItself = renewalOf(index) === "auto";
  const leaseEndNs = (hold: FencedHold, atNs?: number) => {
    const promise = promiseOf(hold, { ttlMs: plan.ttlMs, renewsByItself, atNs });
    return Math.min(promise.endNs, hold.endNs);
  };
  return index.witness
    .filter(({ outcome }) => outcome === "fenced")
    .flatMap((entry): Broken[] => {
      const holds = byKey.get(entry.key ?? "") ?? [];
      const owner = holds.find(({ execution }) => execution.id === entry.execution);
      const write = owner?.execution.effects[0]?.invoke;
      if (!owner || !write || leaseEndNs(owner, write.atNs) <= write.atNs) return [];
      const lateHolder = holds.find(
        (hold) => hold.fence > owner.fence && leaseEndNs(hold) + hold.errorNs <= write.atNs - owner.errorNs,
      );
      if (!lateHolder) return [];
      return [
        {
          index,
          class: "owner refused",
          weight: 0,
          message: `The write of ${worker(owner.execution)} to ${owner.key} was refused inside its lease: a hold that was over had carried the higher token ${lateHolder.fence}${afterFaultText(index, lateHolder, owner)}.`,
          evidence: () =>
            excerpt(
              [lateHolder.acquire.end, `granted with token ${lateHolder.fence}`],
              [lateHolder.endEvent, "the end of that hold"],
              [owner.acquire.end, `the owner is granted the key with the lower token ${owner.fence}`],
              [write, "it writes, inside its lease"],
              [entry, "and is refused"],
            ),
        },
      ];
    });
}

/** With `--fencing off`: finds the writes that a resource would have refused if it had checked the tokens. */
function lateWrites(index: RoundIndex, byKey: ReadonlyMap<string, FencedHold[]>): Broken[] {
  return index.witness
    .filter(({ outcome }) => outcome === "accepted" || outcome === "would-refuse")
    .flatMap((entry): Broken[] => {
      const holds = byKey.get(entry.key ?? "") ?? [];
      const writer = holds.find(({ execution }) => execution.id === entry.execution);
      const write = writer?.execution.effects.at(-1)?.invoke;
      const newer =
        write &&
        holds.find(
          ({ fence, startNs, errorNs }) => fence > writer.fence && startNs + errorNs < write.atNs - writer.errorNs,
        );
      if (!writer || !newer) return [];
      return [
        {
          index,
          class: "late write accepted",
          weight: 0,
          message: `The write of ${worker(writer.execution)} to ${writer.key} with token ${writer.fence} was accepted although token ${newer.fence} had been granted.`,
          evidence: () =>
            excerpt(
              [writer.acquire.end, `granted with token ${writer.fence}`],
              [newer.acquire.end, `another is granted the key with token ${newer.fence}`],
              [write, `the holder of token ${writer.fence} writes`],
              [entry, "and the write is accepted"],
            ),
        },
      ];
    });
}

const calledNs = ({ acquire, startNs }: Hold) => acquire.invoke?.atNs ?? startNs;

function afterFaultText(index: RoundIndex, one: Hold, other: Hold): string {
  const [from, to] = [Math.min(calledNs(one), calledNs(other)), Math.max(one.startNs, other.startNs)];
  const [assumption] = brokenAssumptionsBetween(index, from, to);
  return assumption ? `, after ${withArticle(assumption.name)}` : "";
}
