import type { ArmRound } from "../contracts/check.ts";
import type { HistoryEvent } from "../contracts/history.ts";
import { groupBy } from "../core/collections.ts";
import { duration } from "../core/words.ts";
import { isInterruption, reachesWorker } from "../history/fault-windows.ts";
import { capital } from "../results/causes.ts";
import {
  type CopyFault,
  classOfFault,
  copyFaults,
  type Explained,
  evidenceOf,
  howEnded,
  targets,
  whatHappened,
  who,
} from "./cause-words.ts";
import { explainByLock, laterLock, READ_LATE_NS, removedBetween, sharedLock } from "./lock-causes.ts";
import { effectsOf, lockName, type SeenHold, seenLocks } from "./locks.ts";
import {
  commandPatternOf,
  commandsByJob,
  endOf,
  hasFinished,
  isSameCopy,
  jobCommandOf,
  jobCommandText,
  type TakenBack,
  takenBack,
  takeOf,
} from "./taken-back.ts";

interface JudgedRound {
  armRound: ArmRound;
  /** The round without faults. It may be `armRound` itself. */
  calm: ArmRound | undefined;
  /** Only the locks of jobs. */
  holds: readonly SeenHold[];
  isCalm: boolean;
}

/** Two matching lines of one copy within this time, in ns, probably describe the same effect. */
const ONE_EFFECT_NS = 1e9;
/** The output of a copy may be read this much later than its next command, in ns. */
const OUTPUT_DELAY_NS = 10e6;
/**
 * No queue declares a silent copy dead sooner than this, in ns. A queue that takes a job back earlier has not checked
 * whether the copy is alive.
 */
const MIN_WAIT_NS = 1e9;

/** Explains why each of these jobs was done twice. A text in place of an explanation says why the program may not be to blame. */
export function explainAll(repeated: readonly HistoryEvent[][], judged: JudgedRound): (Explained | string)[] {
  const { events } = judged.armRound;
  const locks = new Set(seenLocks(events).map(({ name }) => name));
  const commands = groupBy(
    events.filter(({ op, detail, job }) => op === "trace" && job !== undefined && !isOnLock(detail?.keys, locks)),
    ({ job = "" }) => job,
  );
  const usual = usualWays(judged.calm?.events ?? []);
  const cases = repeated.map((effects) =>
    effects.slice(1).map((second, index): Case => {
      const first = effects[index] as HistoryEvent;
      const moves = commands.get(`${first.job}`) ?? [];
      return { first, second, moves, back: takenBack([first, second], moves, usual) };
    }),
  );
  const windows = copyFaults(judged.armRound);
  const takesBackBlindly = cases
    .flat()
    .some(({ back }) => back && isRestart(back) && (isAtWork(back, events, windows) || isSoon(back)));
  return cases.map((pairs) => {
    const all = pairs.map((pair) => explain(pair, { ...judged, windows, takesBackBlindly }));
    const explained = all.filter((one) => typeof one !== "string");
    return explained.toSorted((a, b) => b.clarity - a.clarity)[0] ?? (all[0] as string);
  });
}

/** The kinds of commands by which copies got the jobs that were done once. */
function usualWays(events: readonly HistoryEvent[]): ReadonlySet<string> {
  const commands = commandsByJob(events);
  const once = [...groupBy(effectsOf(events), ({ job = "" }) => job).values()].filter(({ length }) => length === 1);
  return new Set(
    once
      .flat()
      .flatMap((effect) => takeOf(effect, commands.get(`${effect.job}`) ?? []) ?? [])
      .map(commandPatternOf),
  );
}

const isOnLock = (keys: unknown, locks: ReadonlySet<string>) =>
  Array.isArray(keys) && keys.length > 0 && keys.every((key) => locks.has(lockName(String(key))));

/** Two effects of one job, one after the other. */
interface Case {
  first: HistoryEvent;
  second: HistoryEvent;
  /** The commands of copies that moved the job. */
  moves: readonly HistoryEvent[];
  back: TakenBack | undefined;
}

interface Judged extends JudgedRound {
  windows: readonly CopyFault[];
  /** True: a starting copy takes jobs back without checking whether another copy works on them. */
  takesBackBlindly: boolean;
}

function explain(pair: Case, judged: Judged): Explained | string {
  const explained = explainRepetition(pair, judged);
  const [one, other] = [pair.first, pair.second].map(({ detail }) => detail?.key);
  if (typeof explained === "string" || one === undefined || other === undefined) return explained;
  // With the same key, the receiver would have ignored the repetition. So the new key is the main cause.
  return {
    ...explained,
    class: "new key",
    message: `${explained.message} The Idempotency-Key of the two requests was not the same (${shortKey(one)} and ${shortKey(other)}), so the receiver took them for two jobs.`,
    clarity: explained.clarity + NEW_KEY_CLARITY,
  };
}

/** Greater than the clarity of every other cause. */
const NEW_KEY_CLARITY = 10;
const shortKey = (key: unknown) => (`${key}`.length > 20 ? `${`${key}`.slice(0, 8)}…` : `${key}`);

function explainRepetition(pair: Case, judged: Judged): Explained | string {
  const { first, second, back } = pair;
  const { holds, windows } = judged;
  const isCalm = judged.isCalm && !windows.some((crash) => targets(crash, first) || targets(crash, second));
  const job = `${first.job}`;
  const laterNs = second.atNs - first.atNs;
  if (isCalm && !isSameText(job, first, second)) {
    return `"${first.detail?.text}" and "${second.detail?.text}" count as the same job ${job}, though they say different things. Let --effect match one line for each job, and let the parentheses hold the whole name of the job.`;
  }
  if (isCalm && isSameCopy(first, second) && laterNs < ONE_EFFECT_NS && !back && !wasTakenTwice(pair)) {
    return `Job ${job} showed twice within ${duration(laterNs)} in the calm phase, both times from ${who(first)}. Make --effect match one line for each job. These two matched: "${first.detail?.text}" and "${second.detail?.text}".`;
  }
  const shared = sharedLock([first, second], pair.moves, holds);
  if (isCalm && shared && !shared.held.release) {
    return `The lock ${shared.name} ran out while ${who(shared.held.grant)} did job ${job}, and ${who(shared.taken.grant)} did it again, though nothing had gone wrong. Either a job can take longer than its lock, or this machine was too busy: run it again while the machine is quiet.`;
  }
  if (shared && (!isCalm || removedBetween(shared))) return explainByLock(job, [first, second], shared, windows);
  const namesakes = sameConsumer(pair, judged.armRound.events);
  if (namesakes) {
    return {
      class: "same consumer",
      message: `${capital(who(first))} and ${who(second)} are both the consumer ${namesakes.consumer} of their group. So ${who(namesakes.by)} also got job ${job} (${jobCommandText(namesakes.by)}), which ${who(namesakes.of)} had.`,
      evidence: evidenceOf([first, second], [], [], [namesakes.of, { ...namesakes.by, note: "takes the job back" }]),
      clarity: 7,
    };
  }
  if (back) return explainTakenBack(job, back, { ...judged, isCalm });
  const mistake = explainMistake(pair, holds);
  if (mistake) return mistake;
  if (isCalm) {
    return {
      class: "without any fault",
      message: `${capital(who(first))} did job ${job}, and ${who(second)} did it again ${duration(laterNs)} later, though nothing had gone wrong.`,
      evidence: evidenceOf([first, second], [], []),
      clarity: 1,
    };
  }
  const between = windows.filter(
    (window) => isInterruption(window) && window.startNs < second.atNs && window.endNs > first.atNs - READ_LATE_NS,
  );
  const window =
    // Prefer a fault that hit the copy that did the job first.
    between.find(
      (one) => one.effects.worker !== undefined && targets(one, first) && !hasFinished(first, pair.moves, one.startNs),
    ) ??
    between.find((one) => one.effects.worker === "stopped" && targets(one, second)) ??
    between.find(({ effects }) => effects.server !== undefined) ??
    between.find((one) => one.effects.link !== undefined && reachesWorker(one, first.worker));
  const isToldBefore = window?.effects.worker === "told to end" && window.startNs < first.atNs;
  const cause = window ? ` ${capital(whatHappened(window))}${isToldBefore ? " before it had done the job" : ""}.` : "";
  return {
    class: isToldBefore ? "given back" : window ? classOfFault(window) : "unexplained",
    message: `${capital(who(first))} did job ${job}, and ${who(second)} did it again ${duration(laterNs)} later.${cause}`,
    evidence: evidenceOf([first, second], [], window ? [window] : []),
    clarity: window ? 2 : 0,
  };
}

/** Whether Redis delivered the job once for each effect, by the same kind of command. */
function wasTakenTwice({ first, second, moves }: Case): boolean {
  const [one, other] = [takeOf(first, moves), takeOf(second, moves)];
  return one !== undefined && other !== undefined && one !== other && commandPatternOf(one) === commandPatternOf(other);
}

/**
 * Whether the effects have the same text after the name of the job. Numbers are ignored, with one exception: if the
 * name has no digit, the next word must be equal, because it may be the real id.
 */
function isSameText(job: string, ...effects: readonly HistoryEvent[]): boolean {
  const texts = effects.map(({ detail }) => {
    const text = `${detail?.text}`;
    const rest = text.slice(text.indexOf(job) + job.length);
    const next = (/\d/.test(job) ? /^[\p{L}\p{N}]*/u : /^\P{L}*[\p{L}\p{N}]*/u).exec(rest)?.[0];
    return `${next} ${rest.replace(/[\p{L}\p{N}]*\d[\p{L}\p{N}.,:]*/gu, "#")}`;
  });
  return new Set(texts).size === 1;
}

/** Mistakes by which two copies do one job although nobody took it back. */
function explainMistake({ first, second, moves }: Case, holds: readonly SeenHold[]): Explained | undefined {
  const { job } = first;
  const published = moves.find((event) => jobCommandOf(event).command === "PUBLISH");
  if (published) {
    return {
      class: "sent to all copies",
      message: `Job ${job} was sent with ${jobCommandText(published)}, and each copy gets such a message. So ${who(first)} and ${who(second)} both did it.`,
      evidence: evidenceOf([first, second], [], [], [published]),
      clarity: 4,
    };
  }
  const later = laterLock([first, second], moves, holds);
  if (later) {
    const { held, taken } = later;
    return {
      class: "not looked again",
      message: `${capital(who(first))} did job ${job} with the lock ${held.key}, and released it. Then ${who(second)} got this lock, and did job ${job} again.`,
      evidence: evidenceOf([first, second], [held, taken], []),
      clarity: 4,
    };
  }
  const unclaimed = moves.find(
    (one) =>
      jobCommandOf(one).does === "nothing" &&
      [first, second].some((effect) => isSameCopy(one, effect) && one.atNs < effect.atNs - OUTPUT_DELAY_NS),
  );
  if (unclaimed) {
    return {
      class: "not claimed",
      message: `${capital(who(first))} and ${who(second)} both saw job ${job}. ${capital(who(unclaimed))} came too late to take it (${jobCommandText(unclaimed)} changed nothing), and did it anyway.`,
      evidence: evidenceOf([first, second], [], [], [{ ...unclaimed, note: "changes nothing" }]),
      clarity: 4,
    };
  }
  return undefined;
}

/** Two copies read a stream as the same consumer. Then each gets the entries that the other has not acknowledged. */
function sameConsumer({ first, second, moves }: Case, events: readonly HistoryEvent[]) {
  const [of, by] = [first, second].flatMap((effect) => takeOf(effect, moves) ?? []).toSorted((a, b) => a.atNs - b.atNs);
  if (!of || !by || of.worker === by.worker) return undefined;
  const [one, consumer] = [of, by].map((take) => {
    const { command, args } = jobCommandOf(take);
    return command === "XREADGROUP" ? args[2] : undefined;
  });
  const isNew = jobCommandOf(by).args.at(-1) === ">";
  const end = endOf(of, events);
  const hasEnded = end !== undefined && end.atNs <= by.atNs;
  return consumer !== undefined && consumer === one && !isNew && !hasEnded ? { of, by, consumer } : undefined;
}

/** A copy took the job back when it was started again, before it asked for work. */
const isRestart = ({ by }: TakenBack) => (by.incarnation ?? 1) > 1 && jobCommandOf(by).atStart;
const isSoon = ({ of, by, takes }: TakenBack) => by.worker !== of.worker && by.atNs - takes[0].atNs < MIN_WAIT_NS;

/** Whether the first copy was running, and not paused, when its job was taken back. */
const isAtWork = (back: TakenBack, events: readonly HistoryEvent[], windows: readonly CopyFault[]) =>
  endBefore(back, events) === undefined && pauseOf(back, windows) === undefined;

/** The end of the copy that had the job, if it came before the job was taken back. */
function endBefore({ of, by }: TakenBack, events: readonly HistoryEvent[]): HistoryEvent | undefined {
  const end = endOf(of, events);
  return end && end.atNs <= by.atNs ? end : undefined;
}

const pauseOf = ({ of, by, takes }: TakenBack, windows: readonly CopyFault[]) =>
  windows.find(
    (window) =>
      window.effects.worker === "stopped" &&
      targets(window, of) &&
      window.startNs < by.atNs &&
      window.endNs > takes[0].atNs,
  );

function explainTakenBack(
  job: string,
  back: TakenBack,
  { armRound: { events }, windows, isCalm, takesBackBlindly }: Judged,
): Explained | string {
  const { of, again, takes, by, twiceWith } = back;
  const holder = who(of);
  const both = of.worker === again.worker ? `${holder} did it twice` : `${holder} and ${who(again)} both did it`;
  const restart = isRestart(back)
    ? events.find((event) => event.op === "worker" && event.outcome === "started" && isSameCopy(event, by))
    : undefined;
  const end = endBefore(back, events);
  const note = by.worker === 0 ? "adds the job again" : "takes the job back";
  const evidenceWith = (faults: readonly CopyFault[] = []) =>
    evidenceOf(
      [of, again].toSorted((a, b) => a.atNs - b.atNs),
      [],
      faults,
      [...takes, twiceWith, end, restart, by].flatMap((event, index, all) =>
        event && all.lastIndexOf(event) === index ? [event === by ? { ...event, note } : event] : [],
      ),
    );
  if (by.worker === 0) {
    const message = `Job ${job} was added to the queue twice (${jobCommandText(by)}). So ${both}.`;
    return { class: "added twice", message, evidence: evidenceWith(), clarity: 4 };
  }
  if (twiceWith) {
    const takers =
      by.worker === twiceWith.worker
        ? `${who(by)} took back job ${job} twice`
        : `${who(twiceWith)} and ${who(by)} both took back job ${job}`;
    const message = `${capital(takers)} (${jobCommandText(by)}), so that it was in the queue twice. So ${both}.`;
    return { class: "taken back twice", message, evidence: evidenceWith(), clarity: 4 };
  }
  const took = `${who(by)}${restart ? ", started again," : ""} took it back (${jobCommandText(by)}), and ${by.worker === again.worker ? "" : `${who(again)} `}did it again`;
  if (end?.outcome === "stopping" && end.atNs < of.atNs) {
    const gave = isSameCopy(by, of) ? `${holder} put job ${job} back` : `${who(by)} took back job ${job}`;
    const message = `${capital(howEnded(end))}. Then ${gave} (${jobCommandText(by)}), but ${holder} did it anyway. ${capital(who(again))} did it again.`;
    return { class: "given back", message, evidence: evidenceWith(), clarity: 5 };
  }
  if (end) {
    const message = `${capital(howEnded(end))} after it had done job ${job} and before Redis knew of it. ${capital(took)}.`;
    return { class: "worker ended", message, evidence: evidenceWith(), clarity: 3 };
  }
  const pause = pauseOf(back, windows);
  if (restart && (!pause || takesBackBlindly)) {
    const still = pause ? "was only paused" : "still worked on it";
    const message = `${capital(who(by))} was started again, and took back job ${job} (${jobCommandText(by)}), although ${holder} ${still}. So ${both}.`;
    return {
      class: "taken back at a start",
      message,
      evidence: evidenceWith(pause && [pause]),
      clarity: pause ? 5 : 6,
    };
  }
  if (isSameCopy(by, of) && by.atNs < of.atNs) {
    const message = `${capital(holder)} gave up job ${job}, and put it back into the queue (${jobCommandText(by)}). But ${duration(of.atNs - by.atNs)} later, it did the job anyway. ${capital(who(again))} did it again.`;
    return { class: "given up", message, evidence: evidenceWith(), clarity: 4 };
  }
  if (isSameCopy(by, of)) {
    const message = `${capital(holder)} did job ${job}, but put it back into the queue (${jobCommandText(by)}). ${capital(who(again))} did it again.`;
    return { class: "put back", message, evidence: evidenceWith(), clarity: 4 };
  }
  const window =
    pause ??
    windows.find(
      ({ effects, startNs, endNs }) => effects.server !== undefined && startNs < by.atNs && endNs > takes[0].atNs,
    );
  if (window) {
    const message = `${capital(whatHappened(window))} while ${holder} had job ${job}. ${capital(took)}.`;
    return { class: classOfFault(window), message, evidence: evidenceWith([window]), clarity: pause ? 5 : 3 };
  }
  const early = `${capital(who(by))} took back job ${job} (${jobCommandText(by)}) ${duration(by.atNs - takes[0].atNs)} after ${holder} had got it, while ${holder} still worked on it.`;
  return isCalm && !isSoon(back)
    ? `${early} Nothing had gone wrong. Either a job can take longer than the queue waits, or this machine was too busy: run it again while the machine is quiet.`
    : { class: "taken back too early", message: `${early} So ${both}.`, evidence: evidenceWith(), clarity: 4 };
}
