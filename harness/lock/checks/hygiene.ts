import type { Check, CheckedRun } from "../../contracts/check.ts";
import { type CommandDetail, commandText, type HistoryEvent, type TraceDetail } from "../../contracts/history.ts";
import { greatest, groupBy } from "../../core/collections.ts";
import { lastErrorLine } from "../../core/errors.ts";
import { count, duration } from "../../core/words.ts";
import {
  brokenAssumptionsBetween,
  doneNs,
  faultWindows,
  interruptedNs,
  intersects,
  isInterruption,
  reachesWorker,
} from "../../history/fault-windows.ts";
import { capabilitiesOf, indexRound, lockRounds, type RoundIndex } from "../../history/round-index.ts";
import { type Case, excerpt, findingsOf, worker } from "./findings.ts";
import { commandsByToken, commandsOfHold, storedKeysOfToken, type TracedCommand } from "./hold-commands.ts";
import { type Hold, holdsOf } from "./holds.ts";
import type { StoredKey } from "./key-replay/known-keys.ts";
import { isTry, keyChangeOf } from "./redis-commands.ts";
import { mayHaveFailed } from "./taken-times.ts";
import { COMMAND_TIME_ERROR_NS, carriedOutNs, isTimeKnown } from "./trace-times.ts";

/** A lock leaves its process and its servers as it found them. */
export const hygiene: Check = {
  name: "hygiene",
  summary: "A lock leaves its process and its servers as it found them",
  classes: {
    "unhandled error": {
      title: "The lock caused an error that nobody handled",
      why: "A promise was rejected, or an exception thrown, where no code of the user can catch it. In Node.js this ends the process.",
      fix: "Catch errors in timers and callbacks, and listen to the error event of the Redis client.",
    },
    "unplanned exit": {
      title: "A worker process ended by itself",
      why: "The test did not kill it. Most often, nobody caught an error, such as the error of a command in a timer.",
      fix: "Correct the error that ended the process, or return it to the caller.",
    },
    leftovers: {
      title: "The lock left timers or connections open after it was closed",
      why: "A process that wants to end is kept alive by them.",
      fix: "Clear all timers and close all connections in close(), and return only when this is done.",
      followsFrom: ["orphan lock: renewed after a failed release"],
    },
    "renewal after release": {
      suspicion: true,
      title: "The lock renewed its key after the release",
      why: "A renewal timer was not stopped. Its commands can keep the key alive that was just released.",
      fix: "Stop the timer before the release is sent, also when the job has thrown an error (`finally`), and wait for a renewal that is under way.",
      timed: true,
    },
    "too many commands": {
      suspicion: true,
      title: "The lock sent too many commands to Redis",
      why: "For one hold, a server got more than 10 commands plus 10 for each TTL that it lasted.",
      fix: "Renew after a third of the TTL, and wait between two tries.",
    },
    "lost after release": {
      title: "The lock reported a loss after it had been released",
      why: "Something of the lock, such as a renewal timer, still ran for a hold that was over.",
      fix: "Stop the renewal before the release.",
    },
    "token used again": {
      title: "Two holders of a lock had the same token",
      why: "A late release or renewal by the first one also fits the key of the second.",
      fix: "Make a new random token for each acquire, such as crypto.randomUUID().",
      followsFrom: ["exclusion: same holder"],
    },
    "forgotten script": {
      title: "The lock did not send its script again after Redis had forgotten it",
      why: "Redis forgets its scripts at a restart, a failover and SCRIPT FLUSH. From then on it answers NOSCRIPT, and the lock can neither renew nor release.",
      fix: "After the answer NOSCRIPT, send the whole script with EVAL. Clients such as ioredis do this for scripts that are defined with defineCommand.",
    },
    "one key for two names": {
      suspicion: true,
      title: "Two names of locks share one Redis key",
      why: "A worker that holds one of them keeps everybody out of the other. A job that needs both waits for itself.",
      fix: "Use the whole name in the Redis key, or a long hash of it.",
    },
    "growth of memory": {
      title: "The memory of a worker grew during the whole round",
      why: "Garbage collection did not get the memory back, so something keeps growing.",
      fix: "Look for timers, listeners or list entries that are added for each hold and never removed.",
    },
  },
  lesser: ["lost after release", "token used again"],
  check(run) {
    const cases = lockRounds(run).flatMap((armRound) => {
      const index = indexRound(armRound);
      return [
        ...processCases(index),
        ...forgottenScripts(index),
        ...memoryGrowth(index),
        ...sharedKeys(index),
        ...holdCases(index),
        ...traceCases(index, run),
      ];
    });
    return findingsOf(hygiene.name, cases);
  },
};

function processCases(index: RoundIndex): Case[] {
  const cases: Case[] = [];
  const add = (kind: string, event: HistoryEvent, said: string, note: string) => {
    // The text of an error may have its own full stop.
    const message = said.replace(/(?<!\.)\.\.$/, ".");
    cases.push({ index, class: kind, weight: 0, message, evidence: () => excerpt([event, note]) });
  };
  for (const event of index.samples) {
    const { unhandled, leftOpen, closingForMs, closeError } = event.detail ?? {};
    if (typeof closeError === "string") {
      add(
        "unhandled error",
        event,
        `close() of the lock of ${worker(event)} threw: ${closeError}.`,
        `close() threw: ${closeError}`,
      );
    }
    if (typeof closingForMs === "number") {
      const waited = duration(closingForMs * 1e6);
      add(
        "leftovers",
        event,
        `close() of the lock of ${worker(event)} had not come back after ${waited}.`,
        "close() has not come back",
      );
    }
    if (typeof unhandled === "string") {
      add(
        "unhandled error",
        event,
        `${worker(event)} had an error that nobody handled: ${unhandled}.`,
        `nobody handled this error: ${unhandled}`,
      );
    }
    if (Array.isArray(leftOpen) && leftOpen.length > 0) {
      const kinds = [...new Set(leftOpen.map(String))].join(", ");
      add(
        "leftovers",
        event,
        `After the lock of ${worker(event)} was closed, ${kinds} stayed open.`,
        `the lock is closed, but this stays open: ${kinds}`,
      );
    }
  }
  for (const { ended } of index.incarnations.values()) {
    if (ended?.outcome !== "crashed") continue;
    const { code, signal, stderr } = ended.detail ?? {};
    const how = signal ? `by ${String(signal)}` : `with code ${String(code)}`;
    const words = typeof stderr === "string" && stderr !== "" ? `: ${lastErrorLine(stderr)}` : "";
    add("unplanned exit", ended, `${worker(ended)} ended ${how}, unplanned${words}.`, "its process is gone");
  }
  return cases;
}

/** Calls of the lock that failed because it relied on a script that the server did not have any more. */
function forgottenScripts(index: RoundIndex): Case[] {
  return [...index.executions.values()].flatMap((execution) =>
    [...execution.acquires, ...execution.extends, ...execution.releases].flatMap(({ invoke, end }): Case[] => {
      if (!end?.error?.includes("NOSCRIPT")) return [];
      // The lock may have sent the script again just before Redis forgot it.
      const isForgottenMeanwhile = faultWindows(index).some(
        ({ effects, startNs, injected }) =>
          effects.forgetsScripts &&
          startNs <= end.atNs &&
          (injected ? doneNs(injected) : startNs) >= (invoke ?? end).atNs - COMMAND_TIME_ERROR_NS,
      );
      if (isForgottenMeanwhile) return [];
      return [
        {
          index,
          class: "forgotten script",
          weight: end.op === "release" ? 1 : 0,
          message: `The ${end.op} of ${worker(execution)} on ${execution.key} ended with "${end.error}".`,
          evidence: () => excerpt([invoke, "the lock is called"], [end, "Redis does not know its script"]),
        },
      ];
    }),
  );
}

/** Fewer samples than this prove no growth. There is one each second. */
const ENOUGH_SAMPLES = 30;
const GROWTH_BYTES = 50 * 2 ** 20;

/**
 * Every heap grows between two garbage collections. So the minimum of the last third of the samples is compared with
 * the maximum of the first third.
 */
function memoryGrowth(index: RoundIndex): Case[] {
  const heapOf = ({ detail }: HistoryEvent) => (typeof detail?.heapUsedBytes === "number" ? detail.heapUsedBytes : 0);
  const samples = index.samples.filter((sample) => heapOf(sample) > 0);
  return [...groupBy(samples, ({ worker: number, incarnation }) => `${number}.${incarnation}`).values()].flatMap(
    (own): Case[] => {
      if (own.length < ENOUGH_SAMPLES) return [];
      const third = Math.floor(own.length / 3);
      const early = own.slice(0, third).reduce((a, b) => (heapOf(b) > heapOf(a) ? b : a));
      const late = own.slice(-third).reduce((a, b) => (heapOf(b) < heapOf(a) ? b : a));
      const grownBytes = heapOf(late) - heapOf(early);
      if (grownBytes < GROWTH_BYTES) return [];
      return [
        {
          index,
          class: "growth of memory",
          weight: grownBytes,
          message: `The heap of ${worker(late)} grew by ${Math.round(grownBytes / 2 ** 20)} MB or more in ${duration(late.atNs - early.atNs)}.`,
          evidence: () => excerpt([early, "the most in the first third"], [late, "the least in the last third"]),
        },
      ];
    },
  );
}

/** Two names of locks that have one Redis key. Every worker reports the same, so there is one case for each round. */
function sharedKeys(index: RoundIndex): Case[] {
  for (const { ready } of index.incarnations.values()) {
    const same = ready?.detail?.sameKey as { names: [string, string]; key: string } | undefined;
    if (!ready || !same) continue;
    const [one, other] = same.names.map(named);
    return [
      {
        index,
        class: "one key for two names",
        weight: 0,
        message: `By its redisKeys, the lock has one Redis key for the names ${one} and ${other}: ${named(same.key)}. Whoever holds one of them keeps everybody out of the other, and a job that takes both waits for itself.`,
        evidence: () => excerpt([ready, "the lock was asked for its keys"]),
      },
    ];
  }
  return [];
}

/** A name in quotation marks. A long name is shortened in the middle. */
const named = (name: string): string =>
  name.length > 60 ? `"${name.slice(0, 20)}…${name.slice(-10)}" (${name.length} characters)` : `"${name}"`;

function holdCases(index: RoundIndex): Case[] {
  const holds = holdsOf(index);
  return [...holds.flatMap((hold) => lostAfterRelease(index, hold)), ...tokensUsedAgain(index, holds)];
}

/** A renewal that was on its way when release was called may be answered shortly after it. That is no finding. */
function lostAfterRelease(index: RoundIndex, hold: Hold): Case[] {
  const { execution, key, acquire } = hold;
  const { invoke: called, end: returned } = releaseOf(hold) ?? {};
  if (!called || !returned) return [];
  const lost = execution.lost.find(
    ({ atNs, token }) => atNs > returned.atNs + COMMAND_TIME_ERROR_NS && token === acquire.end.token,
  );
  if (!lost) return [];
  if (interruptedNs(index, { startNs: called.atNs, endNs: lost.atNs }, execution.worker) > 0) return [];
  const laterNs = lost.atNs - returned.atNs;
  const said = lost.error === undefined ? "" : `: "${lost.error.replace(/\.$/, "")}"`;
  return [
    {
      index,
      class: "lost after release",
      weight: laterNs,
      message: `${worker(execution)} was told that its lock on ${key} is lost ${duration(laterNs)} after its release had returned${said}. Something of the lock, such as a renewal timer, still ran for a hold that was over.`,
      evidence: () =>
        excerpt(
          [acquire.end, `${worker(execution)} is granted ${key}`],
          [returned, "its release has returned: there is nothing left to lose"],
          [lost, "the lock says that it is lost"],
        ),
    },
  ];
}

/** Holds of different keys may share a token: a release names the key as well. */
function tokensUsedAgain(index: RoundIndex, holds: readonly Hold[]): Case[] {
  if (!capabilitiesOf(index).decides) return [];
  return [...groupBy(holds, ({ key, acquire }) => `${key}\n${acquire.end.token}`).values()].flatMap(
    ([first, second]): Case[] => {
      const token = first?.acquire.end.token;
      if (!first || !second || token === undefined) return [];
      // Some locks count their tokens up on the server. The count starts again when the server has lost its keys.
      if (brokenAssumptionsBetween(index, first.startNs, second.startNs).length > 0) return [];
      const [one, other] = [worker(first.execution), worker(second.execution)];
      return [
        {
          index,
          class: "token used again",
          weight: 0,
          message: `Two holds of ${first.key}, ${one === other ? `both by ${one}` : `by ${one} and ${other}`}, had the same token, ${token}: a late release or renewal of the first meets the second.`,
          evidence: () =>
            excerpt([first.acquire.end, "a hold is granted"], [second.acquire.end, "another hold has the same token"]),
        },
      ];
    },
  );
}

function traceCases(index: RoundIndex, { plan }: CheckedRun): Case[] {
  if (index.trace.length === 0) return [];
  const commands = commandsByToken(index);
  const withoutToken = renewalsWithoutToken(index);
  const holds = holdsOf(index);
  const holdsOfToken = groupBy(holds, ({ acquire }) => acquire.end.token ?? "");
  return holds.flatMap((hold): Case[] => {
    const token = hold.acquire.end.token ?? "";
    // If several holds have one token, it is not known which of them sent a command.
    if (holdsOfToken.get(token)!.length > 1) return withoutToken(hold);
    // A worker may always use the same token. A later SET NX with this token belongs to its next acquire.
    const own = (commands.get(token) ?? []).filter(({ event }) => !isTry(event));
    const late = [...renewedAfterRelease(index, hold, own), ...writtenAfterRelease(index, hold, own)];
    return [...(late.length > 0 ? late.slice(0, 1) : withoutToken(hold)), ...tooManyCommands(index, hold, plan.ttlMs)];
  });
}

/**
 * Finds renewals without a token (a plain PEXPIRE) after a release. If nobody has asked for the key since the release, only its
 * last holder can have sent them.
 */
function renewalsWithoutToken(index: RoundIndex): (hold: Hold) => Case[] {
  const renewals = groupBy(
    index.trace.filter(({ detail }) => isRenewalByClient(detail as TraceDetail | undefined)),
    ({ key }) => key ?? "",
  );
  if (renewals.size === 0) return () => [];
  const asked = groupBy(
    [...index.executions.values()].flatMap(({ key, acquires }) =>
      acquires.flatMap(({ invoke }) =>
        invoke && renewals.has(key ?? "") ? [{ key: key ?? "", atNs: invoke.atNs }] : [],
      ),
    ),
    ({ key }) => key,
  );
  const atNs = carriedOutNs(index);
  const holds = groupBy(holdsOf(index), ({ key }) => key);
  return (hold) => {
    const returned = releaseOf(hold)?.end;
    const own = renewals.get(hold.key);
    if (!returned || !own) return [];
    const after = (asked.get(hold.key) ?? []).map((each) => each.atNs).filter((askedNs) => askedNs > hold.startNs);
    const untilNs = after.reduce((least, askedNs) => Math.min(least, askedNs), Number.POSITIVE_INFINITY);
    // A worker that outlived its lease may still believe that it has the lock, and renew it.
    const isHeldByOther = (momentNs: number) =>
      holds.get(hold.key)!.some(({ startNs, endNs }) => startNs < momentNs && endNs + COMMAND_TIME_ERROR_NS > momentNs);
    const late = own.find(
      (event) =>
        isTimeKnown(index)(event) &&
        atNs(event) > returned.atNs + COMMAND_TIME_ERROR_NS &&
        atNs(event) < untilNs - COMMAND_TIME_ERROR_NS &&
        !isHeldByOther(atNs(event)) &&
        !isExtending(hold, atNs(event)),
    );
    if (!late) return [];
    return [
      renewalAfterRelease(index, hold, {
        returned,
        late,
        node: Number(late.detail?.node),
        what: "was asked to renew its key",
      }),
    ];
  };
}

function isRenewalByClient(detail: TraceDetail | undefined): boolean {
  if (detail?.kind !== "command" || detail.client === "lua" || detail.client === "fault") return false;
  const change = keyChangeOf(detail);
  return change?.kind === "expire" && !change.onlyFirst;
}

/** A worker releases without waiting for its own call of `extend`. This call may try again until it returns. */
const isExtending = ({ execution }: Hold, atNs: number): boolean =>
  execution.extends.some(({ end }) => !end || end.atNs + COMMAND_TIME_ERROR_NS >= atNs);

function releaseOf({ execution, startNs }: Hold) {
  return execution.releases.find(({ end }) => end?.phase === "ok" && end.atNs >= startNs);
}

/** Finds a command with the token of a hold that was carried out after its release, and that is not the release sent again. */
function renewedAfterRelease(index: RoundIndex, hold: Hold, commands: readonly TracedCommand[]): Case[] {
  const release = releaseOf(hold);
  const { invoke: called, end: returned } = release ?? {};
  if (!release || !called || !returned) return [];
  const atNs = carriedOutNs(index);
  const over = returned.atNs + COMMAND_TIME_ERROR_NS;
  const ofRelease = new Set(
    commands
      // A server may report the time in whole milliseconds, and then seems to be early.
      .filter(({ event }) => atNs(event) > called.atNs - 1e6 && atNs(event) <= over)
      .map(signatureOf),
  );
  // With several servers, a renewal may reach one of them after the release has returned. The release then comes after it.
  const isOvertaken = (position: number) =>
    commands
      .slice(position + 1)
      .some((next) => next.node === commands[position]!.node && ofRelease.has(signatureOf(next)));
  const afterwards = commands.filter(
    (command, position) =>
      isTimeKnown(index)(command.event) &&
      atNs(command.event) > over &&
      !ofRelease.has(signatureOf(command)) &&
      !isExtending(hold, atNs(command.event)) &&
      !isOvertaken(position),
  );
  const [late] = afterwards;
  if (isHandedOn(index, hold, returned.atNs)) return [];
  if (!late || !isReleaseSeen(index, hold.key, called.atNs, over)) return [];
  // A fault can hold up a renewal that was under way.
  // Only a second renewal at the same server shows that a timer still runs.
  const isHeldUp = faultWindows(index).some(
    (window) =>
      isInterruption(window) &&
      reachesWorker(window, hold.execution.worker) &&
      intersects(window, called.atNs, atNs(late.event)),
  );
  if (isHeldUp && (renewalsAt(late.node, afterwards) < 2 || mayHaveFailed(index, release))) return [];
  const { event, node } = late;
  return [renewalAfterRelease(index, hold, { returned, late: event, node, what: "got a command with its token" })];
}

/**
 * Finds a key with the token of a hold that was written after the release had reached its server, and that stayed. A renewal does
 * this if it writes the key to servers that lack it. The order at the server shows it, however short the time between the two is.
 */
function writtenAfterRelease(index: RoundIndex, hold: Hold, commands: readonly TracedCommand[]): Case[] {
  const { key, acquire, execution, startNs } = hold;
  const { invoke: called } = releaseOf(hold) ?? {};
  if (!called) return [];
  const atNs = carriedOutNs(index);
  const ofRelease = commands.filter(({ event }) => atNs(event) >= called.atNs);
  // Commands that came together have the same time. So their place in the trace decides.
  const isAfterRelease = ({ node, set }: StoredKey) =>
    ofRelease.some(
      ({ event, ...sent }) =>
        sent.node === node && atNs(event) <= atNs(set) && index.trace.indexOf(event) < index.trace.indexOf(set),
    );
  const again = storedKeysOfToken(index)(key, acquire.end.token).find(
    (stored) => isTry(stored.set) && stored.end?.how !== "deleted" && isAfterRelease(stored),
  );
  if (!again) return [];
  // A worker may always use the same token. Then the key may belong to its next acquire.
  const asksAgain = [...index.executions.values()].some(
    (other) =>
      other.key === key &&
      other.worker === execution.worker &&
      other.acquires.some(({ invoke }) => invoke && invoke.atNs > startNs && invoke.atNs <= again.set.atNs),
  );
  if (asksAgain) return [];
  return [
    {
      index,
      class: "renewal after release",
      weight: 0,
      message: `${worker(execution)} wrote its key of ${key} again on node ${again.node}, after its release had reached this node.`,
      evidence: () =>
        excerpt(
          [acquire.end, `${worker(execution)} is granted ${key}`],
          [called, "it releases the lock"],
          [again.set, "the key is written again, and stays"],
        ),
    },
  ];
}

/** Did another job of the same process wait for the key at the release? A lock may keep its key then, and hand it on. */
function isHandedOn(index: RoundIndex, { key, execution }: Hold, releasedNs: number): boolean {
  if (capabilitiesOf(index).tellsLoss) return false;
  return [...index.executions.values()].some(
    (other) =>
      other.key === key &&
      other.worker === execution.worker &&
      other.incarnation === execution.incarnation &&
      other.acquires.some(
        ({ invoke, end }) =>
          invoke && invoke.atNs <= releasedNs && (end?.atNs ?? Number.POSITIVE_INFINITY) >= releasedNs,
      ),
  );
}

/** A script that the server does not know is sent twice for one renewal: by its hash, and then whole. */
function renewalsAt(node: number, commands: readonly TracedCommand[]): number {
  const names = commands
    .filter((command) => command.node === node)
    .map((command) => (command.event.detail as CommandDetail).command);
  return names.filter((name, position) => name !== "EVAL" || names[position - 1] !== "EVALSHA").length;
}

/** Does the trace show a command during the call of release? If not, its times are wrong, and prove nothing. */
function isReleaseSeen(index: RoundIndex, key: string, calledNs: number, overNs: number): boolean {
  const atNs = carriedOutNs(index);
  return index.trace.some(
    (event) =>
      event.key === key &&
      event.detail?.kind === "command" &&
      atNs(event) >= calledNs - COMMAND_TIME_ERROR_NS &&
      atNs(event) <= overNs,
  );
}

function renewalAfterRelease(
  index: RoundIndex,
  hold: Hold,
  { returned, late, node, what }: { returned: HistoryEvent; late: HistoryEvent; node: number; what: string },
): Case {
  const laterNs = carriedOutNs(index)(late) - returned.atNs;
  return {
    index,
    class: "renewal after release",
    weight: laterNs,
    message: `${worker(hold.execution)} went on renewing ${hold.key}: node ${node} ${what} ${duration(laterNs)} after its release had returned.`,
    evidence: () =>
      excerpt(
        [hold.acquire.end, `${worker(hold.execution)} is granted ${hold.key}`],
        [returned, "its release has returned"],
        [late, "the server is asked to keep its key anyway"],
      ),
  };
}

/** The name of the command, or its script. This distinguishes the renewals of a lock from its releases. */
function signatureOf({ event }: TracedCommand): string {
  const { command, args } = event.detail as CommandDetail;
  if (!command.startsWith("EVAL")) return command;
  // In the trace, the text of a long script ends with the beginning of its hash.
  const [script = ""] = args;
  return (command.startsWith("EVALSHA") ? /^(\w{8})/ : /#(\w{8})$/).exec(script)?.[1] ?? script;
}

function tooManyCommands(index: RoundIndex, hold: Hold, ttlMs: number): Case[] {
  const held = hold.endNs - hold.startNs;
  return commandsOfHold(index)(hold)
    .map((own) => own.filter(({ event }, position) => position === 0 || !isTry(event)))
    .map((own) => {
      // A release may be tried again for longer than the hold lasted. Then its commands spread over that time.
      const [first, last] = [own[0]!.event, own.at(-1)!.event];
      const atNs = carriedOutNs(index);
      const lengthNs = Math.max(held, last.atNs - first.atNs, atNs(last) - atNs(first));
      // Where a worker calls extend itself, the lock may send two commands for each call.
      const allowed = 10 + (10 * lengthNs) / (ttlMs * 1e6) + 2 * hold.execution.extends.length;
      return { own, lengthNs, allowed };
    })
    .filter(({ own, allowed }) => own.length > allowed)
    .map(({ own, lengthNs, allowed }) => ({
      index,
      class: "too many commands",
      weight: own.length / allowed,
      message: `One hold of ${hold.key} took ${count(own.length, "command")} on node ${own[0]!.node} in ${duration(lengthNs)} under a TTL of ${duration(ttlMs * 1e6)}: more than ${Math.floor(allowed)}. Most of them: ${mostFrequent(own)}.`,
      evidence: () =>
        excerpt(
          [hold.acquire.end, `${worker(hold.execution)} is granted ${hold.key}`],
          [own[0]!.event, "the command that takes the key"],
          [own.at(-1)!.event, `the last of ${own.length} that carry its token`],
          [hold.endEvent, "the hold ends"],
        ),
    }));
}

/** The command that comes most often. */
function mostFrequent(commands: readonly TracedCommand[]): string {
  const alike = groupBy(commands, ({ event }) => commandText(event.detail as CommandDetail));
  return greatest([...alike], ([, { length }]) => length)[0];
}
