import { shellQuote } from "../core/config/option.ts";
import type { ConvergeCrdt, ConvergeFailure } from "../results/converge-schema.ts";
import type { ConvergeOptions, DecidedPlan } from "./options.ts";
import { convergeDefaults } from "./options.ts";
import { NOT_REPEATABLE } from "./oracles/registry.ts";
import type { CrdtRef } from "./plan.ts";
import { crdtOf, type ReplayContent } from "./replay-file.ts";
import type { StartThread } from "./threads/replica-thread.ts";
import type { ReportedFailure } from "./threads/report-failures.ts";

/** The outcome for one CRDT. */
export interface CrdtRun {
  crdt: ConvergeCrdt;
  files: Record<string, ReplayContent>;
  warnings: string[];
  interrupted: boolean;
  /** True: the machine was too busy for a verdict. */
  wasStarved?: boolean;
}

/** What the runs of all CRDTs have in common. */
export interface RunContext {
  plan: DecidedPlan;
  startThread: StartThread;
  /** Aborted: what was found so far is kept. */
  signal: AbortSignal | undefined;
  onProgress: ConvergeOptions["onProgress"];
  onDone?: ConvergeOptions["onDone"];
}

/**
 * Makes the failures of a result, and the content of their replay files.
 * @param counts how many schedules failed by each oracle
 */
export function describeFailures(
  ref: CrdtRef,
  plan: DecidedPlan,
  reported: readonly ReportedFailure[],
  counts: Readonly<Record<string, number>>,
): Pick<ConvergeCrdt, "failed" | "failures"> & Pick<CrdtRun, "files"> {
  const notRepeated = reported.find(({ counterexample }) => counterexample.oracle === NOT_REPEATABLE);
  if (notRepeated) return describeUnrepeatable(ref, plan, reported, notRepeated, counts);
  const files: Record<string, ReplayContent> = {};
  const failures = reported.map(({ index, counterexample }) => {
    const { recording, ...rest } = counterexample;
    const { seed } = plan;
    const ran = { ...rest, seed, index };
    const file = `counterexamples/${fileName(ref.name)}-${fileName(rest.oracle)}-${index}.json`;
    const replay = plan.mode === "exhaustive" ? `npx harness replay ${file}` : replayCommand(ref, plan, index);
    // This schedule could not run again, so the report has only its number.
    if (recording === undefined) return { ...ran, replay } satisfies ConvergeFailure;
    files[file] = {
      crdt: crdtOf(ref),
      seed,
      index,
      oracle: rest.oracle,
      expected: rest.expected,
      actual: rest.actual,
      ...recording,
    };
    return { ...ran, replay, file } satisfies ConvergeFailure;
  });
  return { failed: { ...counts }, failures, files };
}

/** The failures of a type that is not deterministic. They get no files: a replay or a test could pass although the fault is there. */
function describeUnrepeatable(
  ref: CrdtRef,
  plan: DecidedPlan,
  reported: readonly ReportedFailure[],
  first: ReportedFailure,
  counts: Readonly<Record<string, number>>,
): ReturnType<typeof describeFailures> {
  const shown = [first, ...reported.filter(({ counterexample }) => counterexample.oracle !== NOT_REPEATABLE)];
  const failures = shown.map(({ index, counterexample: { recording: _, ...rest } }) => ({
    ...rest,
    seed: plan.seed,
    index,
    replay: replayCommand(ref, plan, undefined),
  }));
  const failed: Record<string, number> = {};
  for (const [oracle, count] of Object.entries(counts)) {
    const shownAs = failures.some((failure) => failure.oracle === oracle) ? oracle : NOT_REPEATABLE;
    failed[shownAs] = (failed[shownAs] ?? 0) + count;
  }
  return { failed: { [NOT_REPEATABLE]: 1, ...failed }, failures, files: {} };
}

/** A note for the report: some counterexamples could be shorter. */
export function cutShortWarnings({ name }: CrdtRef, failures: readonly ConvergeFailure[]): string[] {
  const count = failures.filter(({ shrinkingCutShort }) => shrinkingCutShort).length;
  if (count === 0) return [];
  const what = count === 1 ? "one counterexample" : `${count} counterexamples`;
  return [
    `${name}: ${what} could be smaller: shrinking was cut short. The command of a failure runs its schedule again without a limit of time.`,
  ];
}

/**
 * A command line that finds the same failure again.
 * @param index the schedule that it runs. Undefined: all
 */
function replayCommand(ref: CrdtRef, plan: DecidedPlan, index: number | undefined): string {
  const { seed, regions, ops, oracles } = plan;
  const words = ["npx harness converge", `--crdt ${shellQuote(ref.argument ?? ref.name)}`];
  if (ref.options !== undefined && Object.keys(ref.options).length > 0) {
    words.push(`--crdt-args ${shellQuote(JSON.stringify(ref.options))}`);
  }
  if (regions !== undefined) words.push(`--regions ${regions}`);
  words.push(`--seed ${seed}`);
  if (index !== undefined) words.push(`--index ${index}`);
  if (ops !== convergeDefaults.ops) words.push(`--ops ${ops}`);
  if (oracles === "all") words.push("--oracles all");
  return words.join(" ");
}

const fileName = (text: string): string => text.replaceAll(/[^\w.-]+/g, "-");
