// A Vitest reporter that lists the files that have become too slow for `npm test`. It never fails a run: durations
// depend on the machine.
import type { Reporter, TestModule } from "vitest/node";

const UNIT_BUDGET_MS = 2_000;
const END_TO_END_BUDGET_MS = 30_000;

export default class SlowFiles implements Reporter {
  onTestRunEnd(files: readonly TestModule[]): void {
    const durationMs = (file: TestModule) => file.diagnostic().duration;
    const slow = files
      .filter((file) => durationMs(file) > (file.project.name === "isolated" ? END_TO_END_BUDGET_MS : UNIT_BUDGET_MS))
      .toSorted((a, b) => durationMs(b) - durationMs(a));
    if (slow.length > 0) console.log("These quick tests have become slow. Speed them up, or tag them as `gate`:");
    for (const file of slow)
      console.log(`${(durationMs(file) / 1_000).toFixed(1).padStart(6)} s  ${file.relativeModuleId}`);
  }
}
