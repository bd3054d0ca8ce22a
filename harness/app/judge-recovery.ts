import type { Evidence, Finding } from "../contracts/check.ts";
import type { HistoryEvent } from "../contracts/history.ts";
import { groupBy } from "../core/collections.ts";
import { duration } from "../core/words.ts";
import { intersects, reachesWorker } from "../history/fault-windows.ts";
import type { FaultOutcome } from "../results/app-schema.ts";
import { capital } from "../results/causes.ts";
import { diagnoseLoss } from "./diagnosis.ts";
import {
  type AppFault,
  eventsOfFault,
  eventsOfHold,
  type JudgedRound,
  whatHappened,
  whatHappenedIn,
  who,
} from "./evidence.ts";
import { whichJobs } from "./jobs.ts";
import { type JudgedProperty, judged, listOf } from "./judged.ts";
import { processOf } from "./locks.ts";
import { type AppPlan, servesHttp } from "./plan.ts";
import type { Stuck } from "./recovery.ts";

type Found = Omit<Finding, "arm">;

interface RecoveryFacts {
  /** How many of the user's faults did not happen. */
  missed: number;
  /** How many jobs were still waiting at the end. */
  unfinished: number;
}

/** After each fault has healed, work resumes in time. */
export function judgeRecovery(
  plan: AppPlan,
  rounds: readonly JudgedRound[],
  { missed, unfinished }: RecoveryFacts,
): JudgedProperty & { outcomes: FaultOutcome[] } {
  const [findings, doubts, limits]: [Found[], string[], string[]] = [[], [], []];
  const outcomes = rounds.flatMap((round) => {
    const [mark] = round.marks("stuck");
    const stuck = mark?.detail as Stuck | undefined;
    const helped = round.marks("retried").find(({ detail }) => detail?.hasHelped)?.detail?.by;
    const isOursToSay = plan.recoverWithinMs === undefined;
    if (stuck && isOursToSay && helped === "hour-passed") {
      const kept = listOf(round.marks("hour-passed")[0]?.detail?.kept).join(", ");
      limits.push(
        `A job waits for longer than ${duration(stuck.boundMs * 1e6)}, in ${kept}. It was done when the run let an hour pass in Redis.`,
      );
    } else if (stuck?.longTimeoutMs && isOursToSay && !helped && !stuck.isSilent) {
      doubts.push(
        `Jobs were still waiting, and the program has a timeout of ${duration(stuck.longTimeoutMs * 1e6)}. Use a shorter one for the test, or wait for it with --recover-within.`,
      );
    } else if (stuck && !helped && !stuck.isSilent && stuck.keys.length + stuck.jobs + stuck.left.length === 0) {
      doubts.push(
        `Worker ${stuck.workers.join(" and ")} got no work after a fault, and neither did a new one. Spread the work over all workers, or use --workers 1.`,
      );
    } else if (mark && stuck) findings.push(stuckFinding(round, mark, stuck, helped));
    return round.faults.map((fault) => {
      const outcome = outcomeOf(plan, round, fault);
      const late = lateFinding(plan, round, fault, outcome);
      if (late && !stuck) findings.push(late);
      return outcome;
    });
  });
  const tested = outcomes.filter(({ recoveredAfterMs }) => typeof recoveredAfterMs === "number").length;
  if (missed > outcomes.length)
    doubts.push(
      `Only ${outcomes.length} of ${outcomes.length + missed} faults happened. Use more jobs, or longer ones.`,
    );
  else if (tested === 0 && limits.length === 0)
    doubts.push("No work came after a fault. Use more jobs, a lower --rate, or earlier faults.");
  // Histories of version 0.1 do not say how long the run waited.
  if (unfinished > 0 && rounds.every((round) => round.marks("step").length === 0))
    doubts.push(`${capital(whichJobs(unfinished, []))} still waited when the run ended.`);
  const united = [...groupBy(findings, (one) => one.class).values()].map((all) => ({
    ...(all[0] as Found),
    count: all.length,
  }));
  return {
    ...judged("recovery", { findings: united, doubts, limits, tested: { faults: tested && outcomes.length } }),
    outcomes,
  };
}

const isWork = ({ op, phase, outcome }: HistoryEvent): boolean =>
  op === "effect" || (op === "deliver" && phase === "ok") || (op === "worker" && outcome === "works");

/** The step in which something happened lasts until the next one begins. */
function stepAround({ marks }: JudgedRound, atNs: number): { startNs: number; endNs: number } {
  const steps = marks("step").map((step) => step.atNs);
  return {
    startNs: steps.findLast((ns) => ns <= atNs) ?? 0,
    endNs: steps.find((ns) => ns > atNs) ?? Number.POSITIVE_INFINITY,
  };
}

const OLD_CONNECTIONS =
  " In this fault, connections that were open stay on the demoted server, which refuses writes with READONLY.";

function stuckFinding(round: JudgedRound, mark: HistoryEvent, stuck: Stuck, helped: unknown): Found {
  const { boundMs, isSilent, workers, keys, jobs, left } = stuck;
  const { startNs } = stepAround(round, mark.atNs);
  const faults = round.faults.filter((fault) => fault.startNs >= startNs);
  const [only] = faults;
  const after = faults.length === 0 ? "Before any fault" : `${capital(whatHappenedIn(faults))}. Afterwards`;
  const undone = listOf(round.marks("copies-ended")[0]?.detail?.undone);
  const names = stuck.names.length > 0 ? stuck.names : undone;
  const bound = duration(boundMs * 1e6);
  const within = `within ${bound}`;
  const where = left.length === 0 ? "" : ` in ${left.slice(0, 3).join(", ")}`;
  const waits =
    jobs > 0
      ? `${whichJobs(jobs, names)} ${jobs === 1 ? "is" : "are"} stuck${where}`
      : left.length > 0 && `work is stuck${where}`;
  const what = isSilent
    ? [`no work was done for ${bound}`]
    : [
        workers.length > 0 && `worker ${workers.join(" and ")} did not work again ${within}`,
        keys.length > 0 && `nobody got the lock ${keys.slice(0, 3).join(", ")} again ${within}`,
      ];
  const facts = [...what, waits].filter(Boolean).join(", and ");
  const waited = facts.includes(bound) ? "" : ` Nothing moved for ${bound}.`;
  const failed = round.events.filter(({ op, phase }) => op === "deliver" && phase === "fail");
  const said = [...round.ofWorkers("refused"), ...round.ofWorkers("error"), ...failed].filter(
    ({ atNs }) => atNs > startNs && atNs < mark.atNs,
  );
  const lastSaid = [...groupBy(said, ({ worker, outcome }) => `${worker} ${outcome}`).values()].flatMap((all) =>
    all.slice(-1),
  );
  // Only an error that went on for long explains why work is stuck. It need not last to the end, because clients give up.
  const stuckSinceNs = Math.min(mark.atNs - boundMs * 1e6, (isSilent && faults.at(-1)?.endNs) || mark.atNs);
  const refusal = said
    .filter(({ atNs }) => atNs > stuckSinceNs + (boundMs * 1e6) / 2)
    .map(({ detail }) => detail?.text)
    .join("\n");
  const isStuck = (hold: JudgedRound["holds"][number]) => !hold.release && !hold.next && hold.leaseEndNs > mark.atNs;
  const holds = round.holds.filter(
    (hold) => isStuck(hold) && (round.endOf(processOf(hold))?.atNs ?? mark.atNs) < mark.atNs,
  );
  const endless = holds.find(({ leaseEndNs }) => leaseEndNs === Number.POSITIVE_INFINITY);
  const [job] = helped === "restarted" ? [] : names;
  const evidence: Evidence[] = [
    ...(job === undefined ? [] : diagnoseLoss(round, job).evidence),
    ...faults.flatMap(eventsOfFault),
    ...holds
      .slice(0, 3)
      .flatMap(eventsOfHold)
      .filter(({ op }) => op !== "trace"),
    ...lastSaid,
    ...round.events
      .filter((event) => isWork(event) && event.atNs < mark.atNs)
      .slice(-1)
      .map(({ job: _, ...event }) => ({ ...event, note: "the last work" })),
    mark,
  ];
  const [name, why] =
    helped === "restarted"
      ? [
          /READONLY|read-only scripts/.test(refusal)
            ? "stays on the replica"
            : refusal.includes("NOSCRIPT")
              ? "script not loaded again"
              : "stuck process",
          "New workers went on, so the processes were stuck.",
        ]
      : endless
        ? ["locked for ever", `${capital(who(endless))} ended with the lock ${endless.key}, which has no TTL.`]
        : ["stuck data", "New workers did not go on either."];
  const byTime = new Map(evidence.map((event) => [`${event.atNs} ${event.op} ${event.worker}`, event]));
  return {
    check: name === "locked for ever" ? "lost work" : "recovery",
    class: name,
    count: 1,
    message: `${after}, ${facts}.${waited} ${why}${name === "stuck process" && only?.name === "managed-failover" ? OLD_CONNECTIONS : ""}`,
    evidence: [...byTime.values()].sort((a, b) => a.atNs - b.atNs),
  };
}

/** What the program did during a fault, and how soon it worked again. */
function outcomeOf(plan: AppPlan, round: JudgedRound, fault: AppFault): FaultOutcome {
  const { work } = plan;
  const { id, name, target, startNs, injected } = fault;
  // A wrong clock lasts for the whole step. Any other fault of one instant is over when the run has carried it out.
  const endNs =
    fault.effects.clock?.of === "worker" ? startNs : Math.max(fault.endNs, Number(injected?.detail?.doneAtNs ?? 0));
  const step = stepAround(round, startNs);
  const stuckNs = round.marks("stuck").find(({ atNs }) => atNs > startNs && atNs < step.endNs)?.atNs;
  const events = round.events.filter(({ atNs }) => atNs >= startNs && atNs < (stuckNs ?? step.endNs));
  // The others go on when one worker is hit. So what counts is when they got its jobs.
  const takeOversNs = round.holds.flatMap(({ next, release, grant, ...hold }) =>
    next && !release && processOf(hold) === fault.process && grant.atNs <= fault.endNs ? [next.grant.atNs] : [],
  );
  const workedNs = events.find((event) => event.atNs > endNs && isWork(event))?.atNs;
  // A long job shows its effect late, but has begun when its worker got the lock.
  const begunNs =
    workedNs && Math.min(workedNs, round.holds.find(({ grant }) => grant.atNs > endNs)?.grant.atNs ?? workedNs);
  const resumedNs = takeOversNs.length > 0 ? Math.max(...takeOversNs) : begunNs;
  const overNs = Math.max(fault.endNs, resumedNs ?? Number.POSITIVE_INFINITY);
  const during = events.filter(({ atNs }) => atNs <= overNs);
  const batch = round.events.findLast(
    ({ op, job, outcome, atNs }) =>
      atNs < startNs && ((op === "arrive" && job === undefined) || outcome === "load-end"),
  );
  const offeredNs =
    work.from === "program" || batch?.op === "arrive" ? startNs : during.find(({ op }) => op === "arrive")?.atNs;
  // A client's request is confirmed only after its work.
  const addedNs = servesHttp(plan)
    ? undefined
    : events.find(({ op, phase, outcome }) => (op === "arrive" && phase === "ok") || outcome === "load-end")?.atNs;
  const sentNs = ({ atNs, detail }: HistoryEvent) => atNs - Number(detail?.tookMs) * 1e6;
  // Faults of different workers overlap. A request counts for the fault of the worker that got it.
  const isOfOtherFault = (answer: HistoryEvent) =>
    !reachesWorker(fault, answer.worker) &&
    round.faults.some(
      (other) => other.workers.includes(answer.worker) && intersects(other, sentNs(answer), answer.atNs),
    );
  const answers = events.filter(
    (event) => event.op === "deliver" && sentNs(event) >= startNs && sentNs(event) <= overNs && !isOfOtherFault(event),
  );
  const hasWaited =
    fault.workers.length !== 1 &&
    ((offeredNs ?? endNs) < endNs - 1e9 || answers.some((answer) => sentNs(answer) < endNs - 1e9));
  const hasErrors =
    answers.some(({ detail }) => Number(detail?.status) >= 500) ||
    during.some(({ outcome, worker }) => outcome === "error" && reachesWorker(fault, worker));
  const isHung =
    stuckNs !== undefined ||
    (hasWaited && !during.some((event) => isWork(event) && event.atNs > startNs + 1e9 && event.atNs < endNs));
  const hasCrashed = during.some(({ outcome, detail }) => outcome === "crashed" && detail?.code !== 0);
  const tookMs = answers.map(({ detail }) => Number(detail?.tookMs)).sort((a, b) => a - b);
  const quantile = (share: number) => tookMs[Math.ceil(share * tookMs.length) - 1] ?? 0;
  const statuses = [...groupBy(answers, ({ detail }) => `${detail?.status}`)].map(([status, { length }]) => [
    status,
    length,
  ]);
  // Time in which there was nothing to do is not the program's.
  const idleUntilNs =
    answers.length === 0 ? (addedNs ?? offeredNs ?? 0) : Math.min(...answers.slice(0, 100).map(sentNs));
  return {
    ...{ round: round.round, id, name, target },
    did: hasCrashed ? "crashed" : hasErrors ? "returned errors" : isHung ? "hung" : "went on",
    recoveredAfterMs:
      stuckNs !== undefined ? null : resumedNs && Math.max(0, resumedNs - Math.max(endNs, idleUntilNs)) / 1e6,
    requests:
      answers.length === 0
        ? undefined
        : { statuses: Object.fromEntries(statuses), p50Ms: quantile(0.5), p99Ms: quantile(0.99) },
  };
}

/** The run waits only after the last of the user's faults. An earlier one must keep the user's bound, too. */
function lateFinding(
  { recoverWithinMs, work }: AppPlan,
  round: JudgedRound,
  fault: AppFault,
  { recoveredAfterMs }: FaultOutcome,
): Found | undefined {
  if (recoverWithinMs === undefined || !recoveredAfterMs || recoveredAfterMs <= recoverWithinMs) return undefined;
  const [fromNs, toNs] = [fault.endNs, fault.endNs + recoveredAfterMs * 1e6];
  const hasWaiting =
    work.from === "program" ||
    round.events.some(
      ({ op, phase, atNs }) =>
        op === "arrive" && phase === "ok" && atNs > fault.startNs && atNs < toNs - recoverWithinMs * 1e6,
    );
  if (!hasWaiting || round.faults.some((other) => other !== fault && intersects(other, fromNs, toNs))) return undefined;
  if (toNs - fromNs - round.stalledNs(fromNs, toNs) <= recoverWithinMs * 1e6) return undefined;
  const resumed = round.events.filter((event) => isWork(event) && event.atNs > fromNs).slice(0, 1);
  const message = `${capital(whatHappened(fault))}. Work resumed ${duration(toNs - fromNs)} after this, and not within ${duration(recoverWithinMs * 1e6)}.`;
  return {
    check: "recovery",
    class: "slow recovery",
    count: 1,
    message,
    evidence: [...eventsOfFault(fault), ...resumed],
  };
}
