import type { ArmRound } from "../contracts/check.ts";
import type { AppResult } from "../results/app-schema.ts";
import { sentence } from "../results/causes.ts";
import { exitText, who } from "./cause-words.ts";
import { type AppJudgement, judgeApp, troubleRound } from "./judge.ts";
import { isStalledCheckKey } from "./locks.ts";
import type { AppPlan } from "./plan.ts";
import { stopsACopy } from "./trouble.ts";

/** The parts of a result that are neither in the plan nor in the history. */
interface AppRunMeta
  extends Pick<
    AppResult,
    | "id"
    | "startedAt"
    | "durationMs"
    | "argv"
    | "config"
    | "replay"
    | "tool"
    | "environment"
    | "faults"
    | "faultsReason"
  > {
  /** Why the run was interrupted. Undefined: it was not. */
  interrupted?: string | undefined;
}

interface AppRun {
  plan: AppPlan;
  armRounds: readonly ArmRound[];
  meta: AppRunMeta;
}

/** Makes the result of `harness app` from the plan and the history. A pure function. */
export function assembleAppResult({ plan, armRounds, meta }: AppRun): AppResult {
  const { interrupted, ...envelope } = meta;
  const judgement = judgeApp(plan, armRounds);
  const { findings, help, jobs, locks, takeOvers } = judgement;
  const trouble = troubleRound(armRounds);
  const missed = interrupted === undefined ? meta.faults.filter(({ error }) => error !== undefined) : [];
  const happened = meta.faults.filter((fault) => !missed.includes(fault));
  return {
    schema: "harness.result/1",
    kind: "app",
    ...envelope,
    ...statusOf(judgement, { interrupted, isCalm: trouble === undefined, missed, happened }),
    seed: plan.seed,
    program: [...plan.command],
    workers: plan.workers,
    jobs,
    help,
    takeOvers,
    locks: locks.filter(({ name }) => !isStalledCheckKey(name)).map(({ unguarded: _, ...lock }) => lock),
    findings: findings.map((finding) => ({ ...finding, evidence: finding.evidence.map((event) => ({ ...event })) })),
    ...seriesOf(trouble ?? armRounds[0]),
    warnings: [
      ...missed.map(({ name, target, error }) => sentence(`The fault ${name} on ${target} ${error}`)),
      ...crashes(armRounds),
      ...ignoredSigterm(armRounds),
      ...unguardedLocks(judgement),
      ...passedTime(armRounds),
    ],
  };
}

/** What a verdict depends on besides the findings. */
interface Circumstances {
  interrupted: string | undefined;
  isCalm: boolean;
  /** The faults that did not happen, and those that did. */
  missed: AppResult["faults"];
  happened: AppResult["faults"];
}

const isStop = ({ name, params }: AppResult["faults"][number]): boolean => stopsACopy(name, params);

/** The first that applies counts: interrupted, failed, unknown, passed. */
function statusOf(
  { findings, jobs, takeOvers, doubts }: AppJudgement,
  { interrupted, isCalm, missed, happened }: Circumstances,
): Pick<AppResult, "status" | "statusReason"> {
  if (interrupted !== undefined) return { status: "interrupted", statusReason: sentence(interrupted) };
  if (findings.length > 0) {
    const ofEachCheck = findings.filter(
      ({ check }, index) => findings.findIndex((one) => one.check === check) === index,
    );
    return { status: "failed", statusReason: ofEachCheck.map(({ message }) => message).join(" ") };
  }
  if (doubts.length > 0) return { status: "unknown", statusReason: doubts.join(" ") };
  const uncounted =
    jobs.expected === null ? " The run does not know how many jobs were added. So it would not notice a lost one." : "";
  if (isCalm) {
    return {
      status: "passed",
      statusReason: `There were no faults. So this run does not show what happens when things go wrong.${uncounted}`,
    };
  }
  if (happened.length < missed.length) {
    const planned = happened.length + missed.length;
    return {
      status: "unknown",
      statusReason: `Only ${happened.length} of ${planned} faults happened. Use more jobs, or longer ones.`,
    };
  }
  if (missed.some(isStop) && !happened.some(isStop)) {
    return {
      status: "unknown",
      statusReason:
        "No copy stood still, because the copy that was to be paused had too few jobs. Use more jobs, or longer ones.",
    };
  }
  const again =
    jobs.harmless === 0
      ? ""
      : ` ${jobs.harmless === 1 ? "1 effect" : `${jobs.harmless} effects`} came again, with a key by which its receiver knew it.`;
  const taken =
    takeOvers === 0
      ? ""
      : ` ${takeOvers === 1 ? "1 job was" : `${takeOvers} jobs were`} taken over from a copy that had lost its lock.`;
  return {
    status: "passed",
    statusReason: `These faults happened: ${[...new Set(happened.map(({ name }) => name))].join(", ")}.${taken}${again}${uncounted}`,
  };
}

/** Warns of locks that are deleted without a check of the token. If this did harm, a finding reports it instead. */
function unguardedLocks({ locks, findings }: AppJudgement): string[] {
  const unguarded = locks.filter((lock) => lock.ofJobs && lock.unguarded).map(({ name }) => name);
  if (unguarded.length === 0 || findings.some((finding) => /^lock (deleted|removed)/.test(finding.class))) return [];
  return [
    `The program deletes the lock ${unguarded.join(", ")} without looking whose it is. If the lock has run out, this deletes the lock of another copy. Compare the token and delete the key in one script.`,
  ];
}

/** Warns if copies did not end after SIGTERM, because a deployment kills such a process in the middle of a job. */
function ignoredSigterm(armRounds: readonly ArmRound[]): string[] {
  const isStubborn = armRounds.some(({ events }) => events.some(({ detail }) => detail?.ignoredSigterm === true));
  return isStubborn
    ? [
        "The program, or a process that it started, did not end within 10 s after SIGTERM, and was killed. In a deployment, this interrupts its jobs too.",
      ]
    : [];
}

/** Warns of copies that crashed. */
function crashes(armRounds: readonly ArmRound[]): string[] {
  const ends = armRounds.flatMap(({ events }) => events.filter(({ outcome }) => outcome === "crashed"));
  const [first] = ends;
  if (!first) return [];
  const words = first.detail?.lastError ? `: "${first.detail.lastError}"` : "";
  const what = `${who(first)} ended by itself${exitText(first.detail)}${words}`;
  return [
    ends.length === 1
      ? sentence(`A copy was started again, because ${what}`)
      : sentence(
          `Copies were started again ${ends.length} times, because they had ended by themselves. First, ${what}`,
        ),
  ];
}

/** Warns if the run skipped an hour. Some queues wait this long before they redeliver the job of a lost worker. */
function passedTime(armRounds: readonly ArmRound[]): string[] {
  const passed = armRounds.flatMap(({ events }) => events.find(({ outcome }) => outcome === "hour-passed") ?? []);
  const keys = new Set(passed.flatMap(({ detail }) => (Array.isArray(detail?.kept) ? detail.kept : [])));
  if (keys.size === 0) return [];
  return [
    `The queue keeps the jobs of workers that have gone for a long time, in ${[...keys].join(", ")}. The run did not wait for it: it ended all copies, changed the times in Redis as if an hour had passed, and started the copies again.`,
  ];
}

const STEPS = 60;

function seriesOf(armRound: ArmRound | undefined): Pick<AppResult, "series" | "seriesStepMs" | "loadStartNs"> {
  const events = armRound?.events ?? [];
  const startNs = events.find(({ op, outcome }) => op === "round" && outcome === "load-start")?.atNs ?? 0;
  const effects = events.filter(({ op }) => op === "effect");
  const endNs = events.findLast(({ op }) => op === "round")?.atNs ?? startNs;
  const seriesStepMs = Math.max(100, Math.ceil((endNs - startNs) / 1e6 / STEPS / 100) * 100);
  const stepOf = (atNs: number) => Math.max(0, Math.floor((atNs - startNs) / 1e6 / seriesStepMs));
  const none = { acquireP50Ms: null, acquireP90Ms: null, acquireP99Ms: null, acquireMaxMs: null };
  const series = Array.from({ length: stepOf(endNs) + 1 }, (_, step) => ({
    atMs: step * seriesStepMs,
    round: armRound?.round ?? 1,
    offered: 0,
    achieved: 0,
    duplicates: 0,
    ...none,
  }));
  for (const { atNs, outcome } of effects) {
    const point = series[Math.min(stepOf(atNs), series.length - 1)];
    if (!point) continue;
    if (outcome === "first") point.achieved += 1;
    if (outcome === "repeated") point.duplicates += 1;
  }
  return { series, seriesStepMs, loadStartNs: startNs };
}
