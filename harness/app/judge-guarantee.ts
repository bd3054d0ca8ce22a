import type { Finding } from "../contracts/check.ts";
import type { HistoryEvent } from "../contracts/history.ts";
import { groupBy } from "../core/collections.ts";
import { count, duration } from "../core/words.ts";
import type { AppResult } from "../results/app-schema.ts";
import { capital } from "../results/causes.ts";
import { type Diagnosis, diagnoseLoss, diagnoseRepeat } from "./diagnosis.ts";
import { hasLostWrites, type JudgedRound } from "./evidence.ts";
import { type Count, countJobs, tallyOf, whichJobs } from "./jobs.ts";
import { type JudgedProperty, judged, listOf } from "./judged.ts";
import { effectsOf, processOf, repeatedJobs } from "./locks.ts";
import type { AppPlan } from "./plan.ts";

/** So many jobs of a round are diagnosed. The run records the commands of no more. */
const DIAGNOSED = 50;

/** A job that was done twice, or never. */
interface Wrong extends Diagnosis {
  check: "duplicates" | "lost work";
  job: string | undefined;
  /** How many jobs it stands for. */
  jobs: number;
  /** `guarantee`: a fault caused it, and the guarantee allows that. `lost writes`: a default fault made Redis lose writes. */
  excuse?: "guarantee" | "lost writes" | undefined;
}

/** The delivery guarantee: how often each job had its effect. */
export function judgeGuarantee(
  plan: AppPlan,
  rounds: readonly JudgedRound[],
): JudgedProperty & { jobs: AppResult["jobs"] } {
  const [calm] = rounds;
  const calmTally = tallyOf(calm?.events ?? []);
  const doubts: string[] = [];
  const each = rounds.map((round) => {
    const tally = round === calm ? calmTally : tallyOf(round.events);
    const counted = countJobs(tally, round === calm ? undefined : calmTally);
    const repeats = repeatedJobs(round.events);
    const mistake = round === calm ? patternMistake(repeats, tally.done.size) : undefined;
    doubts.push(...[mistake, surplusDoubt(round, counted)].filter((doubt) => doubt !== undefined));
    const twice = mistake ? [] : repeats.flatMap((effects, index) => judgeRepeat(plan, round, effects, index, doubts));
    const { lost, unfinished } = judgeMissing(plan, round, counted, doubts);
    return { round, counted, repeats, done: tally.done.size, wrong: [...twice, ...lost], unfinished };
  });
  const aims = rounds.flatMap((round) => round.marks("aims"));
  if (aims.length > 0 && aims.every(({ detail }) => detail?.hits === 0)) {
    doubts.push(
      `No fault took a job from a worker, in ${count(aims.length, "try", "tries")}. Give the program more jobs.`,
    );
  } else {
    for (const kind of listOf(aims.at(-1)?.detail?.missedWrites))
      doubts.push(
        `No kill came between ${kind} and the effect of its job, in ${count(aims.length, "try", "tries")}. Give the program more jobs.`,
      );
  }

  const wrong = each.flatMap((one) => one.wrong);
  const total = (all: readonly Wrong[], check: string) =>
    all.reduce((sum, one) => sum + (one.check === check ? one.jobs : 0), 0);
  const limits = [...groupBy(wrong, ({ excuse = "", check }) => `${excuse} ${check}`).values()].flatMap((all) => {
    const [{ excuse, check }] = all as [Wrong];
    const what = `${count(total(all, check), "job")} ${check === "duplicates" ? "ran again" : "had no effect"}`;
    if (excuse === "lost writes") return `${what} after Redis had lost writes in a failover.`;
    return excuse ? `${what} after a fault, as ${plan.guarantee} delivery allows.` : [];
  });
  const counting = each.length > 1 ? each.slice(1) : each;
  const sum = (of: (one: (typeof each)[number]) => number) => counting.reduce((all, one) => all + of(one), 0);
  const jobs = {
    expected:
      counting.length > 0 && counting.every(({ counted }) => counted)
        ? sum(({ counted }) => counted?.expected ?? 0)
        : null,
    done: sum(({ done }) => done),
    twice: sum(({ repeats }) => repeats.length),
    most: counting
      .flatMap(({ repeats }) => repeats)
      .reduce(
        (most, { length }) => Math.max(most, length),
        Math.min(
          1,
          sum(({ done }) => done),
        ),
      ),
    harmless: sum(({ round }) => effectsOf(round.events).filter(({ outcome }) => outcome === "fenced").length),
    lost: total(wrong, "lost work"),
    unfinished: sum(({ unfinished }) => unfinished),
  };
  if (jobs.done === 0) doubts.push("No job had an effect.");
  const hits = rounds.flatMap((round) => round.marks("aimed")).length;
  return {
    ...judged((plan.guarantee ?? "exactly-once").replaceAll("-", " "), {
      findings: findingsOf(wrong.filter(({ excuse }) => excuse === undefined)),
      doubts,
      limits,
      tested: { jobs: jobs.done, "faults in a job": aims.some(({ detail }) => detail?.showsJobs) ? hits : 0 },
    }),
    jobs,
  };
}

/** One finding for each class. Those with a cause come first, and the job with the shortest story of two workers stands for its class. */
function findingsOf(wrong: readonly Wrong[]): Omit<Finding, "arm">[] {
  const hasCause = ({ class: name }: Wrong) => !/^(unexplained|no effect)$/.test(name);
  const length = ({ evidence }: Wrong) =>
    new Set(evidence.flatMap(({ worker }) => worker || [])).size > 1 ? evidence.length : 1_000;
  const sorted = wrong.toSorted((a, b) => Number(hasCause(b)) - Number(hasCause(a)) || length(a) - length(b));
  return [...groupBy(sorted, (one) => `${one.check} ${one.class}`).values()].map((all) => {
    const [{ check, class: name, message, evidence }] = all as [Wrong];
    const jobs = all.reduce((sum, one) => sum + one.jobs, 0);
    const names = all.flatMap(({ job }) => job ?? []);
    const lead =
      check === "lost work" ? `${capital(whichJobs(jobs, names))} ${jobs === 1 ? "was" : "were"} never done. ` : "";
    return { check, class: name, count: jobs, message: `${lead}${message}`.trim(), evidence };
  });
}

/** A graceful stop is no excuse, because every deployment has one. */
function excuseOf(
  plan: AppPlan,
  round: JudgedRound,
  allows: AppPlan["guarantee"],
  { fault }: Diagnosis,
  atNs: number,
): Wrong["excuse"] {
  const before = round.faults.filter(({ startNs }) => startNs < atNs);
  if (hasLostWrites(round, atNs)) return "lost writes";
  if (plan.guarantee !== allows || fault?.effects.worker === "told to end") return undefined;
  const others = [...round.ofWorkers("crashed"), ...round.marks("restarted"), ...round.marks("hour-passed")];
  return before.some(({ effects }) => effects.worker !== "told to end") || others.some((one) => one.atNs < atNs)
    ? "guarantee"
    : undefined;
}

function judgeRepeat(
  plan: AppPlan,
  round: JudgedRound,
  effects: readonly HistoryEvent[],
  index: number,
  doubts: string[],
): Wrong[] {
  const [first, second] = effects as [HistoryEvent, HistoryEvent];
  const bare = {
    class: round.faults.length > 0 ? "unexplained" : "without any fault",
    message: `Job ${first.job} was done again.`,
    evidence: effects,
  };
  const diagnosis: Diagnosis = index < DIAGNOSED ? diagnoseRepeat(round, effects) : bare;
  const excuse = excuseOf(plan, round, "at-least-once", diagnosis, second.atNs);
  const doubt = excuse ? undefined : busyMachine(round, diagnosis, effects);
  if (doubt) {
    doubts.push(doubt);
    return [];
  }
  return [{ ...diagnosis, check: "duplicates", job: first.job, jobs: 1, excuse }];
}

/** A lease that ran out without a fault proves nothing if the machine stalled, or if the job would have ended in time with a free processor. */
function busyMachine(
  round: JudgedRound,
  { lost, class: name }: Diagnosis,
  effects: readonly HistoryEvent[],
): string | undefined {
  if (!lost || !/too short|renewal/.test(name)) return undefined;
  const { key, leaseEndNs, grant, renewal: { atNs: renewedNs } = grant } = lost;
  const ofHolder = [...effects, ...(round.commands.get(`${effects[0]?.job}`) ?? [])].filter(
    (one) => processOf(one) === processOf(lost),
  );
  const doneNs = Math.max(...ofHolder.map(({ atNs }) => atNs));
  // A wait is recorded after its end.
  const waits = round.marks("waited").filter(({ atNs }) => atNs > renewedNs && atNs < doneNs + 1e9);
  const waitedNs = waits.reduce((sum, { detail }) => sum + Number(detail?.waitedMs) * 1e6, 0);
  const stalledNs = round.stalledNs(renewedNs, leaseEndNs);
  const lostNs = doneNs - waitedNs < leaseEndNs ? Math.max(waitedNs, stalledNs) : stalledNs;
  return lostNs > (leaseEndNs - renewedNs) / 3
    ? `The lock ${key} ran out while this machine stalled for ${duration(lostNs)}. Run it again on a quieter machine.`
    : undefined;
}

/** Jobs without an effect are lost if nothing waits for them any more. If they still wait, the property `recovery` has them. */
function judgeMissing(
  plan: AppPlan,
  round: JudgedRound,
  counted: Count | undefined,
  doubts: string[],
): { lost: Wrong[]; unfinished: number } {
  const undone = listOf(round.marks("copies-ended")[0]?.detail?.undone);
  const { missing = 0, names: known = [] } = counted ?? {};
  const [end] = round.marks("drained");
  if (round.round === 1 && missing + undone.length > 0) {
    doubts.push(
      `No effect was seen of ${whichJobs(missing || undone.length, missing > 0 ? known : undone)}, even without faults. ` +
        "If each job has an effect, the program loses these: look in its output for errors. If some jobs have none, do not add them in the test.",
    );
  }
  if (round.round === 1 || !end || missing === 0) return { lost: [], unfinished: missing };
  const names = known.length > 0 ? known : undone.length <= missing ? undone : [];
  const losses = names.slice(0, DIAGNOSED).map((job) => ({ ...diagnoseLoss(round, job), job, jobs: 1 }));
  const ends = round.ofWorkers("killed").slice(0, 3);
  const rest = {
    class: "no effect",
    message: "",
    evidence: ends,
    job: undefined,
    jobs: missing - losses.length,
    mayBeDone: false,
  };
  const givenUp = listOf(end.detail?.givenUp);
  const given = givenUp.length === 0 ? "" : ` Jobs that the queue has given up are in ${givenUp.join(", ")}.`;
  const lost = [...losses, ...(rest.jobs > 0 ? [rest] : [])].flatMap(({ mayBeDone, ...loss }): Wrong[] => {
    const excuse = excuseOf(plan, round, "at-most-once", loss, end.atNs);
    // Only a report of the worker itself can be lost with the worker.
    if (excuse || !mayBeDone || given !== "" || (plan.effects?.in !== "output" && plan.effects?.in !== "file"))
      return [{ ...loss, message: `${loss.message}${given}`, check: "lost work", excuse }];
    doubts.push(
      `No effect was seen of job ${loss.job}. Its worker ended, and the next one skipped it. So it is lost, or the worker ended before it reported the effect. ` +
        "--effect-http and --effect-command see effects where they arrive.",
    );
    return [];
  });
  return { lost, unfinished: 0 };
}

const NAME_ADVICE =
  "Let --effect match one line for each job, and let the parentheses hold exactly what names the job.";

/** Repeats of the calm round that come from the pattern: it matches two lines of every job, or it gives many jobs one name. */
function patternMistake(repeats: readonly HistoryEvent[][], jobs: number): string | undefined {
  const [[first, second] = []] = repeats;
  if (!first || !second || repeats.length < jobs) return undefined;
  const texts = `"${first.detail?.text}" and "${second.detail?.text}"`;
  const isOneProcess = (all: readonly HistoryEvent[]) => new Set(all.map(processOf)).size === 1 && first.worker > 0;
  if (jobs > 1 && repeats.every(isOneProcess))
    return `Every job showed twice in the same worker, such as ${texts}. ${NAME_ADVICE}`;
  const isOneName = !/\d/.test(`${first.job}`) && jobs === 1 && first.detail?.text !== second.detail?.text;
  return isOneName ? `All effects count as the job "${first.job}", such as ${texts}. ${NAME_ADVICE}` : undefined;
}

function surplusDoubt({ events }: JudgedRound, counted: Count | undefined): string | undefined {
  if (!counted?.surplus) return undefined;
  return (
    `${counted.expected + counted.surplus} different effects were seen of ${count(counted.expected, "job")}. So a job that is done twice may look like two: ` +
    `its name is more than the job, such as "${effectsOf(events).at(-1)?.job}". ${NAME_ADVICE}`
  );
}
