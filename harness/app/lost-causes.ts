import type { Evidence } from "../contracts/check.ts";
import type { HistoryEvent } from "../contracts/history.ts";
import { isInterruption, reachesWorker } from "../history/fault-windows.ts";
import { capital } from "../results/causes.ts";
import { type CopyFault, howEnded, whatHappened, who } from "./cause-words.ts";
import { effectsOf } from "./locks.ts";
import { commandsByJob, endOf, isSameCopy, jobCommandOf, jobCommandText, takeOf } from "./taken-back.ts";

/** What became of a job that had no effect, as far as the commands of the copies show. */
export interface Fate {
  job: string;
  /**
   * `left`: the last copy that got the job has ended. `forgotten`: this copy still runs. `finished`: a copy finished
   * the job in Redis without its effect.
   */
  end: "left" | "forgotten" | "finished";
  class: string;
  /** A sentence or two. */
  because: string;
  evidence: readonly Evidence[];
  /** Set if the copy did not learn that it had got the job. */
  lateReply?: string | undefined;
  /** True: a copy may have done the job, and ended before it reported the effect. */
  mayBeDone: boolean;
}

export interface Seen {
  /** The events of the round. */
  events: readonly HistoryEvent[];
  windows: readonly CopyFault[];
  /** How long jobs take. */
  duration: JobDuration;
}

/** The shortest and the longest time from getting a job to its effect, ns. */
interface JobDuration {
  minNs: number;
  maxNs: number;
}

/** Margins: a job can be a little shorter than all measured jobs, or much longer. */
const SHORTER = 0.8;
const LONGER = 3;

export function jobDuration(events: readonly HistoryEvent[]): JobDuration {
  const commands = commandsByJob(events);
  const times = effectsOf(events).flatMap((effect) => {
    const take = takeOf(effect, commands.get(`${effect.job}`) ?? []);
    return take ? [effect.atNs - take.atNs] : [];
  });
  return times.length === 0
    ? { minNs: 0, maxNs: Number.POSITIVE_INFINITY }
    : { minNs: SHORTER * Math.min(...times), maxNs: LONGER * Math.max(...times) };
}

/** A command by which a copy got the job, and the end of this copy. */
interface Ending {
  take: HistoryEvent;
  end: HistoryEvent;
}

/** Finds the fate of a job in the commands about this job. Undefined: the commands show no copy that got it. */
export function fateOf(job: string, commands: readonly HistoryEvent[], seen: Seen): Fate | undefined {
  const takes = commands.filter((one) => isTake(one, commands));
  const last = takes.at(-1);
  if (!last) return undefined;
  const endings = takes.flatMap((take): Ending[] => {
    const end = endOf(take, seen.events);
    return end ? [{ take, end }] : [];
  });
  const finish = commands.find((one) => isSameCopy(one, last) && one.atNs > last.atNs && isFinish(one, last));
  const ended = endings.find(({ take }) => take === last);
  // A script that finishes the job may have the effect itself, such as a booking in Redis.
  const isInScript = finish !== undefined && /^(EVAL|FCALL)/.test(jobCommandOf(finish).command);
  const mayBeDone =
    (isInScript && ended !== undefined) || endings.some(({ take, end }) => end.atNs - take.atNs >= seen.duration.minNs);
  const before = endings.findLast(({ take }) => !isSameCopy(take, last));
  if (!finish) return { job, mayBeDone, ...unfinished(job, last, ended, seen) };
  if (before) return { job, mayBeDone, ...takenForDone(job, before, last, finish, commands) };
  const holder = who(last);
  return {
    job,
    mayBeDone,
    end: "finished",
    class: ended ? "finished too early" : "finished without effect",
    because: `${capital(holder)} finished job ${job} in Redis (${jobCommandText(finish)}) before it had done it${ended ? `. Then ${howEnded(ended.end)}` : ", and never did it"}.`,
    evidence: [last, finish, ...(ended ? [ended.end] : [])],
  };
}

type FateDetails = Omit<Fate, "job" | "mayBeDone">;

/** A copy ended with the job, and the next one finished it without its effect. */
function takenForDone(
  job: string,
  { take, end }: Ending,
  last: HistoryEvent,
  finish: HistoryEvent,
  commands: readonly HistoryEvent[],
): FateDetails {
  const note = commands.find((one) => {
    const { gets, does } = jobCommandOf(one);
    return isSameCopy(one, take) && one.atNs > take.atNs && !gets && does === "moves";
  });
  const noted = note ? ` ${capital(who(take))} had already noted something about it (${jobCommandText(note)}).` : "";
  const next = `${capital(who(last))}${take.worker === last.worker ? ", started again," : ""}`;
  return {
    end: "finished",
    class: "taken for done",
    because: `${capital(howEnded(end))} before it had done job ${job}.${noted} ${next} got the job later, and finished it without doing it (${jobCommandText(finish)}).`,
    evidence: [take, ...(note ? [note] : []), end, last, finish],
  };
}

/** A copy got the job and did not finish it. */
function unfinished(job: string, last: HistoryEvent, ended: Ending | undefined, seen: Seen): FateDetails {
  const late = seen.windows.find(
    (window) =>
      isInterruption(window) &&
      window.effects.worker === undefined &&
      reachesWorker(window, last.worker) &&
      window.startNs <= last.atNs &&
      last.atNs <= window.endNs + AFTER_NS,
  );
  const holder = who(last);
  // If the reply was late and the copy ended much later, the late reply is the cause, and not the end.
  if (ended && !(late && ended.end.atNs - last.atNs > seen.duration.maxNs)) {
    const [got, end] = [`got job ${job} from Redis (${jobCommandText(last)})`, howEnded(ended.end)];
    // After SIGTERM, a copy can still get a job by a blocking command that it sent earlier.
    const because =
      ended.end.atNs < last.atNs
        ? `${capital(end)}. After that, ${holder} still ${got}. No other copy got the job.`
        : `${capital(holder)} ${got}. Then ${end}, and no other copy got the job.`;
    return { end: "left", class: "never done", because, evidence: [last, ended.end] };
  }
  const lateReply = late && `the reply came late or never: ${whatHappened(late)}. So ${holder} did not know of it`;
  const given = `Redis gave job ${job} to ${holder} (${jobCommandText(last)}), ${lateReply ? `but ${lateReply}` : "which did not do it"}.`;
  const isGone = isPop(last);
  const after = isGone
    ? "Redis has the job no more."
    : `${capital(holder)} ${ended ? "ran" : "runs"} on, and did not look at this job again.`;
  return {
    end: ended ? "left" : "forgotten",
    class: isGone ? "never done" : "forgotten",
    lateReply,
    because: `${given} ${after}`,
    evidence: [last, ...(late?.injected ? [late.injected] : [])],
  };
}

/**
 * Whether the copy got the job by this command. A claim or a removal after the copy has only read the job counts, too.
 */
function isTake(event: HistoryEvent, commands: readonly HistoryEvent[]): boolean {
  const { does, gets } = jobCommandOf(event);
  if (event.worker === 0 || does === "reads" || does === "nothing") return false;
  if (gets) return true;
  const before = commands.filter((one) => isSameCopy(one, event) && one.atNs < event.atNs);
  return before.length > 0 && before.every((one) => jobCommandOf(one).does === "reads");
}

/** Whether the command takes the job out of Redis. Other commands keep it among the jobs in progress. */
const isPop = (event: HistoryEvent) => {
  const { command, does } = jobCommandOf(event);
  return does === "removes" || /POP(MIN|MAX)?$/.test(command);
};

/** A fault still affects commands this long after its end, ns: Redis first executes the commands that have waited. */
const AFTER_NS = 2e9;

/** Whether `event` finishes the job that `take` took. A move to another key, such as the failed jobs, counts too. */
function isFinish(event: HistoryEvent, take: HistoryEvent): boolean {
  const { does, gets, command, keys } = jobCommandOf(event);
  if (gets || does === "reads" || does === "nothing") return false;
  const isMoved = keys.length > 1 && keys.some((key) => jobCommandOf(take).keys.includes(key));
  return does === "removes" || isMoved || /^(EVAL|FCALL)/.test(command);
}
