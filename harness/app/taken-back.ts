import { commandText, type HistoryEvent, type TraceDetail } from "../contracts/history.ts";
import { groupBy } from "../core/collections.ts";
import { lockName } from "./locks.ts";

/** What a command of a copy did to a job. It is a part of the detail of a `trace` event with the name of this job. */
export interface JobCommand {
  command: string;
  args: readonly string[];
  /** Its keys, in their order. */
  keys: readonly string[];
  /**
   * `reads`: the command only read the job. `removes`: it only removed the job from a key. `nothing`: it is a write
   * that changed nothing.
   */
  does: "reads" | "moves" | "removes" | "nothing";
  /** True: the reply contained the job. */
  gets: boolean;
  /** The copy had not yet asked for work since it was started. */
  atStart: boolean;
}

export const jobCommandOf = ({ detail }: HistoryEvent) => detail as unknown as JobCommand;

/** The commands about each job, by its name. */
export const commandsByJob = (events: readonly HistoryEvent[]) =>
  groupBy(
    events.filter(({ op, job }) => op === "trace" && job !== undefined),
    ({ job = "" }) => job,
  );

/** A job that a copy took back from the copy that had it. */
export interface TakenBack {
  /** The effect of the copy that had the job first. */
  of: HistoryEvent;
  /** The effect of the copy that got it later. */
  again: HistoryEvent;
  /** The commands by which the two copies got the job. */
  takes: readonly [HistoryEvent, HistoryEvent];
  /** The command that took the job back, or added it again. */
  by: HistoryEvent;
  /** Another such command before it. Together, they put the job into the queue twice. */
  twiceWith?: HistoryEvent;
}

/** The command by which a copy got the job of this effect. */
export function takeOf(effect: HistoryEvent, commands: readonly HistoryEvent[]): HistoryEvent | undefined {
  const own = commands.filter((one) => isSameCopy(one, effect) && one.atNs < effect.atNs);
  const moving = own.filter((one) => jobCommandOf(one).does === "moves");
  const getting = (one: HistoryEvent) => jobCommandOf(one).gets;
  return moving.findLast(getting) ?? moving[0] ?? own.findLast((one) => getting(one) && isQueue(one));
}

/**
 * Whether a read may deliver a job. The read of a single value counts only in a restarted copy, which may resume a job.
 */
const isQueue = (event: HistoryEvent) =>
  !/^(GET|MGET|HGET|HMGET)$/.test(jobCommandOf(event).command) || (event.incarnation ?? 1) > 1;

/** Whether the copy removed the job from a key, such as its list of jobs in progress, before `beforeNs`. */
export const hasFinished = (copy: Copy, commands: readonly HistoryEvent[], beforeNs: number): boolean =>
  commands.some((one) => jobCommandOf(one).does === "removes" && isSameCopy(one, copy) && one.atNs < beforeNs);

/** A kind of command: its name and the patterns of its keys. */
export function commandPatternOf(event: HistoryEvent): string {
  const { command, keys, args } = jobCommandOf(event);
  // With the id ">", XREADGROUP returns new entries. With another id, it returns the pending entries of the consumer.
  return [command, ...keys.map(lockName), ...(command === "XREADGROUP" ? [args.at(-1)] : [])].join(" ");
}

/**
 * Finds out why a second copy got a job. Either the job was put back into the queue, or the second copy took it from
 * the jobs in progress. Undefined: the commands do not show the reason.
 * @param commands the commands about this job, in the order of time, without those on locks
 * @param usual the kinds of commands by which copies get jobs when nothing is wrong
 */
export function takenBack(
  effects: readonly [HistoryEvent, HistoryEvent],
  commands: readonly HistoryEvent[],
  usual: ReadonlySet<string> = new Set(),
): TakenBack | undefined {
  const [one, other] = effects
    .flatMap((effect) => {
      const take = takeOf(effect, commands);
      return take ? [{ effect, take }] : [];
    })
    .sort((a, b) => a.take.atNs - b.take.atNs);
  if (!one || !other || one.take === other.take) return undefined;
  const isUsual = (each: HistoryEvent) =>
    !/CLAIM/.test(jobCommandOf(each).command) && (isSameWay(each, one.take) || usual.has(commandPatternOf(each)));
  const ofCopies = commands.filter(({ worker }) => worker > 0);
  const between = ofCopies.filter(
    (each) =>
      each.atNs > one.take.atNs &&
      each.atNs < other.take.atNs &&
      jobCommandOf(each).does === "moves" &&
      !isUsual(each) &&
      !isSameWay(each, other.take) &&
      jobCommandOf(each).keys.some((key) => jobCommandOf(other.take).keys.includes(key)),
  );
  const by =
    between.find((each) => !isSameCopy(each, one.effect)) ??
    between.find(isPut) ??
    (isUsual(other.take) ? undefined : other.take);
  const found = { of: one.effect, again: other.effect, takes: [one.take, other.take] as const };
  if (by) return { ...found, by };
  const before = ofCopies.slice(0, ofCopies.indexOf(one.take));
  const putBack = before.slice(before.findLastIndex(isUsual) + 1).filter(isPut);
  const [last, lastButOne] = (
    putBack.length > 1 ? putBack : commands.filter((each) => each.worker === 0 && isPut(each))
  ).reverse();
  return last && lastButOne && { ...found, by: last, twiceWith: lastButOne };
}

/** Whether the command can put a job into a queue. Other writes, such as HSET, only store data about the job. */
const isPut = (event: HistoryEvent) => /PUSH|MOVE|^[ZSX]ADD$|^EVAL|^FCALL/.test(jobCommandOf(event).command);

/** The end of this copy. */
export const endOf = (copy: Copy, events: readonly HistoryEvent[]): HistoryEvent | undefined =>
  events.find(
    (event) =>
      event.op === "worker" && isSameCopy(event, copy) && /killed|stopping|exited|crashed/.test(`${event.outcome}`),
  );

type Copy = Pick<HistoryEvent, "worker" | "incarnation">;
export const isSameCopy = (a: Copy, b: Copy) => a.worker === b.worker && (a.incarnation ?? 1) === (b.incarnation ?? 1);

function isSameWay(a: HistoryEvent, b: HistoryEvent): boolean {
  const [one, other] = [jobCommandOf(a), jobCommandOf(b)];
  const isSameKeys = one.keys.join("\n") === other.keys.join("\n");
  const isSameEnd = one.command !== "XREADGROUP" || one.args.at(-1) === other.args.at(-1);
  return isSameKeys && isSameEnd && (one.command === other.command || one.keys.length > 1);
}

/** The text of the command, for a sentence. */
export function jobCommandText(event: HistoryEvent): string {
  const { command, keys } = jobCommandOf(event);
  if (/^(EVAL|FCALL)/.test(command)) return `a script with ${keys.slice(0, 2).join(" and ")}`;
  return commandText(event.detail as unknown as Extract<TraceDetail, { kind: "command" }>);
}
