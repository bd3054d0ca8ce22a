// Searches one lock after the other for mistakes, as `harness explore` does, but in one process: node search-locks.mjs SUBJECTS, as JSON. Prints a
// line for each lock.
import type { Defect } from "../../../harness/simulation/explore/search.ts";
import { prepareThread } from "../../../harness/simulation/replace-globals.ts";

const trueNowMs = performance.now.bind(performance);
const trueExit = process.exit.bind(process);
await prepareThread();
const { Explorer } = await import("../../../harness/simulation/explore/explorer.ts");

for (const subject of JSON.parse(process.argv[2]!)) {
  const defects: Defect[] = [];
  const explorer = new Explorer(trueNowMs, { progress() {}, found: (defect) => defects.push(defect) });
  const { tried, isRenewalKnown } = await explorer.explore(subject, {
    seed: 1,
    timeMs: 1_500,
    schedule: undefined,
  });
  const mistakes: string[] = [];
  for (const { inherent, tag, findings, schedule } of defects) {
    // Each is played again with modules that are loaded anew: a worker that was killed leaves its module state behind.
    if (inherent || !(await explorer.play(subject, schedule)).includes(tag)) continue;
    mistakes.push(...findings.map(({ message }) => message));
  }
  process.stdout.write(`${JSON.stringify({ mistakes, schedules: tried.schedules, isRenewalKnown })}\n`);
}
trueExit();
