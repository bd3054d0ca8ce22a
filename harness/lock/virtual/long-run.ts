import { availableParallelism } from "node:os";
import type { LockPlan } from "../../contracts/lock-plan.ts";
import { addFigures } from "../../results/add-figures.ts";
import { uniteFindings } from "../../results/causes.ts";
import type { LockResult } from "../../results/lock-schema.ts";
import { addCounts } from "../../results/unite-rounds.ts";
import type { ProcessOwner } from "../../simulation/simulation-process.ts";
import type { Property } from "../../verdict/property.ts";
import { mergeProperties } from "../../verdict/verdict.ts";
import type { Doubt } from "../judge.ts";
import type { LockRunMeta } from "../judge-run.ts";
import { conclude, whyWithoutPower } from "../result/status.ts";
import { startSimulationProcess } from "./process.ts";
import type { JudgedPart } from "./simulation-server.ts";

// A history has about 5.5 kB for each job and lock, and 72 hours have five million jobs. So a long run consists of parts. Each part is a usual run with a seed of
// its own. It is judged as soon as it ends, and only its figures are kept.

export interface PlannedParts {
  count: number;
  /** The plan of a part, from 2 on. The first part has the plan of the run, with the trials. */
  planOf(part: number): LockPlan;
}

/** Each process needs some hundred MB. */
const MAX_PROCESSES = 4;

/**
 * Simulates and judges the parts after the first, until a part fails. They come in their order, whatever the number of processes is.
 * @param onProgress gets the number of later parts that are done. Parts that run side by side are counted together
 */
export async function* laterParts(
  { count, planOf }: PlannedParts,
  meta: LockRunMeta,
  owner: ProcessOwner,
  onProgress = (_done: number) => {},
): AsyncGenerator<JudgedPart> {
  const processes = Array.from({ length: Math.min(MAX_PROCESSES, availableParallelism()) }, () =>
    startSimulationProcess(owner),
  );
  try {
    for (let done = 1; done < count; done += processes.length) {
      const running = processes
        .slice(0, count - done)
        .map(({ call }, index) => call("judge", planOf(done + 1 + index), meta));
      for (const part of await Promise.allSettled(running)) {
        if (part.status === "rejected") throw part.reason;
        if (part.value.result.status === "failed") return yield part.value;
        yield { result: withoutDetails(part.value.result) };
      }
      onProgress(done - 1 + running.length);
    }
  } finally {
    for (const { end } of processes) end();
  }
}

const withoutDetails = (result: LockResult): LockResult => ({
  ...result,
  faults: [],
  arms: result.arms.map((arm) => ({ ...arm, rounds: [], series: [], acquires: undefined })),
});

interface WholeRun {
  /** The plan of the first part. */
  plan: LockPlan;
  /** How many parts were planned. */
  planned: number;
  interrupted: string | undefined;
}

/**
 * The result of a long run. Figures, findings and verdict are those of all parts. Rounds, faults and charts are those of the part that
 * failed, or else of the first part.
 */
export function uniteParts(parts: readonly LockResult[], { plan, planned, interrupted }: WholeRun): LockResult {
  const [first] = parts as [LockResult];
  const shown = parts.find(({ status }) => status === "failed") ?? first;
  const whole = {
    ...shown,
    ...addCounts(parts),
    seed: plan.seed,
    parts: { planned, done: parts.length, shown: parts.indexOf(shown) + 1 },
    trials: first.trials,
    warnings: [...new Set(parts.flatMap(({ warnings }) => warnings))],
    findings: uniteFindings([shown, ...parts.filter((part) => part !== shown)].map(({ findings }) => findings)),
    arms: shown.arms.map((arm, index) => {
      const figures = parts.map(({ arms }) => arms[index]!);
      return { ...arm, ...addFigures(figures, plan.seed) };
    }),
  };
  // One part alone may have too few duplicates in its control. All other doubts about a part are doubts about the whole run.
  const doubts: Doubt[] = [];
  const rows = parts.flatMap(({ properties = [], power, arms }, index) =>
    properties.map((row): Property => {
      if (row.state !== "not tested") return row;
      const jobs = arms.find(({ name }) => name === row.arm)?.jobs.executed ?? 0;
      if (row.message === whyWithoutPower({ plan, power }))
        return { arm: row.arm, name: row.name, state: "held", tested: { jobs } };
      doubts.push({ arm: row.arm, property: row.name, message: `In part ${index + 1}: ${row.message}` });
      return row;
    }),
  );
  const wholePlan = { ...plan, rounds: parts.flatMap(() => plan.rounds) };
  return {
    ...whole,
    ...conclude({ ...whole, plan: wholePlan, properties: mergeProperties(rows), doubts, interrupted }),
  };
}
