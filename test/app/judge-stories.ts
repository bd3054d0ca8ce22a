import { assembleAppResult } from "../../harness/jobs/result/assemble-result.ts";
import { plan } from "../fixtures/results/app-result.ts";
import { roundOf } from "./story.ts";

const work = { from: "bullmq", queue: "mail", data: "{}", jobs: 2, perSecond: 1 };

export const CALM = `
  1 0 adds 1
  3 1 does 1`;

export const mark = (ms: number, name: string, detail: object) => `${ms} 0 mark ${name} ${JSON.stringify(detail)}`;

/** Judges a run with one round per story. The first story is the baseline. */
export function judgeStories(stories: readonly string[], stated = {}) {
  const armRounds = stories.map((story, index) =>
    roundOf(
      index + 1,
      `
        0 0 mark step {"name":"crash"}
        ${story}
        90000 0 mark healed
        90001 0 mark drained`,
    ),
  );
  const meta = { faults: [], replay: "npx harness app -- w" };
  const result = assembleAppResult({ plan: { ...plan, work, ...stated }, armRounds, meta });
  return { ...result, classes: result.findings.map((finding) => finding.class) };
}

/** Returns the story of a trial whose fault is injected at 1 s and has healed at 2 s. */
export const trialOf = (fault: string, target: string) =>
  [
    mark(1, "trials", { trials: [{ fault }] }),
    `
      900 0 mark faults-begin
      1000 0 fault ${fault} ${target}`,
    mark(2_000, "healing", { healedNs: 2e9, boundMs: 30_000 }),
  ].join("\n");

/** Returns a story in which the original workers do no new work until 40 s. `cure` says whether new workers then do. */
export function stuckUntil(cure: "new workers" | "never", silentWorkers: number[] = []) {
  const probe = { offeredNs: 3e9, endNs: 40e9, excusedMs: 0, silentWorkers, silentLocks: [] };
  const second = { ...probe, offeredNs: 41e9, endNs: 50e9, resumedNs: cure === "never" ? undefined : 42e9 };
  return [
    mark(40_000, "attempt", { after: "healing", probe, waiting: [] }),
    mark(50_000, "attempt", { after: "new workers", probe: second, waiting: [] }),
  ].join("\n");
}
