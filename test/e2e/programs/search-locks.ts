// Searches one lock after the other for mistakes, as `harness explore` does, but in one process: node search-locks.mjs SUBJECTS, as JSON. Prints a
// line for each lock.
import type { Defect } from "../../../harness/lock/explore/search.ts";
import { prepareThread } from "../../../harness/simulation/replace-globals.ts";

const trueNowMs = performance.now.bind(performance);
const trueExit = process.exit.bind(process);
await prepareThread();
const { Explorer } = await import("../../../harness/lock/explore/explorer.ts");

for (const subject of JSON.parse(process.argv[2]!)) {
  const defects: Defect[] = [];
  const explorer = new Explorer(trueNowMs, { progress() {}, found: (defect) => defects.push(defect) });
  const { tried, warnings, doubt } = await explorer.explore(subject, {
    seed: 1,
    timeMs: 1_200,
    schedule: undefined,
    isPartOfRun: true,
  });
  const mistakes = defects.flatMap(({ inherent, findings }) =>
    inherent ? [] : findings.map(({ message }) => message),
  );
  if (doubt) mistakes.push(doubt);
  process.stdout.write(`${JSON.stringify({ mistakes, schedules: tried.schedules, warnings })}\n`);
}
trueExit();
