import type { ArmRound, Finding } from "../contracts/check.ts";
import { groupBy } from "../core/collections.ts";
import { capital } from "../results/causes.ts";
import { type CopyFault, copyFaults, type Explained, targets } from "./cause-words.ts";
import { explainAll } from "./duplicate-causes.ts";
import { appFindingTexts } from "./finding-texts.ts";
import { stolenFinding } from "./lock-causes.ts";
import { effectsOf, lockName, repeatedJobs, type SeenHold, type SeenLock, seenHolds, seenLocks } from "./locks.ts";
import { lostFindings, type Missing, missingJobs, whichJobs } from "./missing-jobs.ts";
import type { AppPlan } from "./plan.ts";
import { MAX_WAIT_MS } from "./trouble.ts";

export interface AppJudgement {
  findings: Finding[];
  /** What helps against the worst finding. null: there is none. */
  help: string | null;
  jobs: AppJobs;
  locks: readonly SeenLock[];
  /** How many jobs another copy took over, because their holder had lost the lock. */
  takeOvers: number;
  /** Sentences that say why the run has no verdict. */
  doubts: string[];
  /** True: the faults were harmless only because of their timing. */
  isWorthAnotherTry: boolean;
}

/** The jobs of the round with faults, or of the first round if there is no other. */
interface AppJobs {
  /** How many jobs there should be. null: not known. */
  expected: number | null;
  /** How many different jobs were done. */
  done: number;
  /** Jobs that were done more than once, and whose receiver could not recognise the second time. */
  twice: number;
  /** The greatest number of effects of one job. */
  most: number;
  /** Repetitions that the receiver recognised. */
  harmless: number;
  /** Jobs that were never done, and are no longer in the queue. */
  lost: number;
  /** Not done yet when the run ended. */
  unfinished: number;
}

/** Finds in the history what the program did wrong. */
export function judgeApp(plan: AppPlan, armRounds: readonly ArmRound[]): AppJudgement {
  const calm = armRounds.find(({ round }) => round === 1);
  const trouble = troubleRound(armRounds);
  const judged = trouble ?? calm;
  if (!judged) return nothingRecorded;
  const { events } = judged;
  const locks = seenLocks(events);
  const ofWork = new Set(locks.filter(({ ofJobs }) => ofJobs).map(({ name }) => name));
  const allHolds = seenHolds(events);
  const holds = allHolds.filter(({ key }) => ofWork.has(lockName(key)));
  const repeated = repeatedJobs(events);
  const explained = explainAll(repeated, { armRound: judged, calm, holds, isCalm: !trouble });
  const missing = missingJobs({ plan, calm, judged, holds, allHolds });
  const findings = [
    ...findingsOf(explained.filter((one) => typeof one !== "string")),
    ...lostFindings(missing, judged),
    ...stolenFinding(holds, explained),
  ];
  const takeOvers = holds.filter(({ next, release }) => next && !release).length;
  const harmless = trouble && plan.workers > 1 ? whyHarmless(trouble, holds, takeOvers) : undefined;
  return {
    findings,
    help: findings[0] ? (appFindingTexts[findings[0].class]?.fix ?? null) : null,
    jobs: {
      expected: missing.expected,
      lost: missing.lost,
      unfinished: missing.unfinished,
      done: new Set(effectsOf(events).map(({ job }) => job)).size,
      twice: repeated.length,
      most: Math.max(0, ...repeated.map(({ length }) => length), effectsOf(events).length > 0 ? 1 : 0),
      harmless: effectsOf(events).filter(({ outcome }) => outcome === "fenced").length,
    },
    locks,
    takeOvers,
    doubts: [
      ...doubtsOf(plan, { explained, missing, calm, judged, isCalm: !trouble }),
      ...(harmless ? [harmless.doubt] : []),
    ],
    isWorthAnotherTry: harmless?.isByChance === true,
  };
}

/** The round with faults. There may be several, if the faults of the first ones did no harm. Then the last one counts. */
export const troubleRound = (armRounds: readonly ArmRound[]): ArmRound | undefined =>
  armRounds.findLast(({ round }) => round > 1);

const nothingRecorded: AppJudgement = {
  findings: [],
  help: null,
  jobs: { expected: null, done: 0, twice: 0, most: 0, harmless: 0, lost: 0, unfinished: 0 },
  locks: [],
  takeOvers: 0,
  doubts: ["Nothing was recorded."],
  isWorthAnotherTry: false,
};

function findingsOf(explained: readonly Explained[]): Finding[] {
  const classes = groupBy(explained, (one) => one.class);
  return [...classes.values()]
    .map((all) => all.toSorted((a, b) => b.clarity - a.clarity))
    .sort(([a], [b]) => (b?.clarity ?? 0) - (a?.clarity ?? 0))
    .flatMap((all) => {
      const [{ clarity: _, ...best }] = all as [Explained];
      return [{ check: "duplicates", arm: "app", count: all.length, ...best }];
    });
}

/** Finds job names that begin with the same number and then differ. They may be one job with a timestamp after it. */
function alikeNames({ work }: AppPlan, armRound: ArmRound | undefined): readonly string[] | undefined {
  // If the run adds the jobs, it knows their names or their number.
  if (work.from !== "program") return undefined;
  const names = [...new Set(effectsOf(armRound?.events ?? []).map(({ job = "" }) => job))];
  const numberOf = (name: string) => /^\D*\d[\p{L}\p{N}_-]*/u.exec(name)?.[0] ?? name;
  return [...groupBy(names, numberOf).values()].find(({ length }) => length > 1);
}

interface Doubted {
  explained: readonly (Explained | string)[];
  missing: Missing;
  calm: ArmRound | undefined;
  judged: ArmRound;
  isCalm: boolean;
}

function doubtsOf(plan: AppPlan, { explained, missing, calm, judged, isCalm }: Doubted): string[] {
  const doubts = explained.filter((one) => typeof one === "string").slice(0, 1);
  if (effectsOf(judged.events).length === 0) doubts.push("No copy did any job after things had begun to go wrong.");
  if (missing.surplus > 0) {
    const { expected } = missing;
    doubts.push(
      `${(expected ?? 0) + missing.surplus} different effects were seen of ${expected} jobs. So a job that is done twice seems to be two jobs: ` +
        `its name is more than the job, such as "${effectsOf(judged.events).at(-1)?.job}". Let the parentheses in --effect hold only what names the job.`,
    );
  }
  const alike = alikeNames(plan, judged) ?? [];
  if (alike.length > 0 && !isCalm && !alikeNames(plan, calm)) {
    doubts.push(
      `"${alike[0]}" and "${alike[1]}" count as two jobs. If they are one, it was done twice: let the parentheses in --effect hold only what names the job.`,
    );
  }
  if (missing.unfinished > 0) {
    const were = missing.unfinished === 1 ? "was" : "were";
    doubts.push(
      `${missing.unfinished} of ${missing.expected} jobs ${were} not done when the run ended, and ${missing.unfinishedBecause}`,
    );
  }
  if (missing.neverDone.length > 0) {
    const { length } = missing.neverDone;
    doubts.push(
      `No effect was seen of ${whichJobs(length, missing.neverDone)}, even without faults, although Redis had ${length === 1 ? "it" : "them"}. ` +
        "If each job has an effect, the program loses these: look in its output for errors. If some jobs have none, do not add them in the test.",
    );
  }
  const [firstOpen] = missing.doneButOpen;
  if (firstOpen) {
    const { length } = missing.doneButOpen;
    const jobs = missing.doneButOpen.map(([job]) => job);
    doubts.push(
      `${capital(whichJobs(length, jobs))} ${length === 1 ? "was" : "were"} done, but Redis still has ${length === 1 ? "it" : "them"} as open (${firstOpen[1]}). ` +
        "The program may do such jobs again later than the run waited.",
    );
  }
  if (missing.mayBeDone) {
    doubts.push(
      `No effect was seen of ${missing.which}, although copies took the work for done. ` +
        "Either a copy had the effect, and was ended before it told of it. Or the program notes a job as done before it does it, and the job is lost. Look whether the receiver has it, or test with --effect-http or --effect-file, which see effects where they arrive.",
    );
  }
  return doubts;
}

/** Why the faults could do no harm to a program that uses locks. `isByChance`: they may do harm at other moments. */
function whyHarmless(
  trouble: ArmRound,
  holds: readonly SeenHold[],
  takeOvers: number,
): { doubt: string; isByChance: boolean } | undefined {
  if (holds.length === 0) return undefined;
  if (takeOvers === 0) {
    const leaseMs = Math.min(...holds.map(({ grant }) => Number(grant.detail?.leaseMs ?? Number.POSITIVE_INFINITY)));
    const isByChance = leaseMs <= MAX_WAIT_MS;
    const help = isByChance
      ? "Use longer jobs, or more jobs."
      : `The lock ends only after ${leaseMs / 1000} s. Use a shorter lease for the test, or longer faults.`;
    const doubt = `No copy lost the lock of a job while it did the job. So nothing could go wrong. ${help}`;
    return { doubt, isByChance };
  }
  const stops = copyFaults(trouble).filter(({ effects }) => effects.worker === "stopped");
  const wasReplaced = (stop: CopyFault) =>
    holds.some(
      ({ next, release, ...hold }) =>
        next && !release && targets(stop, hold) && next.grant.atNs > stop.startNs && next.grant.atNs < stop.endNs,
    );
  if (stops.length === 0 || stops.some(wasReplaced)) return undefined;
  return {
    doubt:
      "A copy stood still, and no other took over a job from it: it had none in hand just then, or went on before the queue gave it to another. Run it again, or let the copy stand still for longer.",
    isByChance: true,
  };
}
