import type { ArmRound } from "../contracts/check.ts";
import type { AppResult } from "../results/app-schema.ts";
import { sentence } from "../results/causes.ts";
import { verdictOf } from "../verdict/verdict.ts";
import { appFindingTexts } from "./finding-texts.ts";
import { type AppJudgement, judgeApp } from "./judge.ts";
import { listOf } from "./judged.ts";
import type { AppPlan } from "./plan.ts";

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
    | "leftOut"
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
  const missed = interrupted === undefined ? meta.faults.filter(({ error }) => error !== undefined) : [];
  const judgement = judgeApp(plan, armRounds, missed.length);
  const { properties, findings, limits, jobs, locks, takeOvers, outcomes } = judgement;
  const shown = armRounds.find(({ round }) => round === findings[0]?.evidence[0]?.round) ?? armRounds.at(-1);
  const marks = armRounds.flatMap(({ events }) => events.filter(({ op }) => op === "round"));
  const reason = [reasonOf(plan, judgement), findings.length > 0 && failoverAdvice(plan, armRounds)]
    .filter(Boolean)
    .join(" ");
  return {
    schema: "harness.result/1",
    kind: "app",
    ...envelope,
    status: interrupted === undefined ? verdictOf(properties) : "interrupted",
    statusReason: interrupted === undefined ? reason : sentence(interrupted),
    seed: plan.seed,
    program: [...plan.command],
    workers: plan.workers,
    ...{ properties, limits, jobs, takeOvers, outcomes },
    help: appFindingTexts[findings[0]?.class ?? ""]?.fix ?? null,
    locks: locks.map(({ unguarded: _, ofLeader: __, ...lock }) => lock),
    findings: findings.map((finding) => ({ ...finding, evidence: finding.evidence.map((event) => ({ ...event })) })),
    ...seriesOf(shown),
    output: [...new Set(marks.flatMap(({ detail }) => listOf(detail?.output)))],
    warnings: [
      ...missed.map(({ name, target, error }) => sentence(`The fault ${name} on ${target} ${error}`)),
      ...new Set(marks.flatMap(({ outcome, detail }) => (outcome === "warning" ? [`${detail?.text}`] : []))),
      ...ignoredSigterm(armRounds),
      ...unguardedLocks(judgement),
    ],
  };
}

/** What broke, or else what could not be tested, or else what the pass stands on. */
function reasonOf(plan: AppPlan, { properties, findings, jobs, outcomes }: AppJudgement): string {
  if (properties.length === 0) return "Nothing was recorded.";
  const ofEachCheck = findings.filter(({ check }, index) => findings.findIndex((one) => one.check === check) === index);
  const untested = properties.flatMap((one) => (one.state === "not tested" ? [one] : []));
  for (const said of [ofEachCheck, untested]) if (said.length > 0) return said.map(({ message }) => message).join(" ");
  const faults = [...new Set(outcomes.map(({ name }) => name))];
  return [
    faults.length === 0
      ? "There were no faults. So this run does not show what happens when things go wrong."
      : `These faults happened: ${faults.join(", ")}.`,
    jobs.harmless > 0 &&
      `${jobs.harmless === 1 ? "1 effect" : `${jobs.harmless} effects`} came again, with a key by which the receiver knew it.`,
    plan.effects &&
      jobs.expected === null &&
      "The run does not know how many jobs were accepted. So it would not notice a lost one.",
  ]
    .filter(Boolean)
    .join(" ");
}

/** Not every Redis fails over in this way. So the user must learn whether this fault alone fails the run. */
function failoverAdvice(plan: AppPlan, armRounds: readonly ArmRound[]): string | undefined {
  const name = "managed-failover";
  // It has a round to itself.
  const others = armRounds.filter(
    ({ events }) => !events.some((one) => one.outcome === "step" && one.detail?.name === name),
  );
  return others.length < armRounds.length && judgeApp(plan, others).findings.length === 0
    ? `Only the fault ${name} did harm. If you do not use a managed Redis: --skip-faults ${name}.`
    : undefined;
}

/** Warns of locks that are deleted without a check of the token. If this did harm, a finding reports it instead. */
function unguardedLocks({ locks, findings }: AppJudgement): string[] {
  const unguarded = locks.filter((lock) => lock.ofJobs && lock.unguarded).map(({ name }) => name);
  if (unguarded.length === 0 || findings.some((finding) => /^lock (deleted|removed)/.test(finding.class))) return [];
  return [
    `The program deletes the lock ${unguarded.join(", ")} without looking whose it is. If the lock has run out, this deletes the lock of another worker. Compare the token and delete the key in one script.`,
  ];
}

/** Warns if workers did not end after SIGTERM, because a deployment kills such a process in the middle of a job. */
function ignoredSigterm(armRounds: readonly ArmRound[]): string[] {
  const isStubborn = armRounds.some(({ events }) => events.some(({ detail }) => detail?.ignoredSigterm === true));
  return isStubborn
    ? [
        "The program, or a process that it started, did not end within 10 s after SIGTERM, and was killed. In a deployment, this interrupts its jobs too.",
      ]
    : [];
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
