// Searches several locks for bugs as `harness explore` does, but sequentially in one process. Prints a line for each
// lock. Usage: node search-locks.mjs SUBJECTS, where SUBJECTS is JSON.

import { prepareThread } from "../../../harness/simulation/node/replace-globals.ts";
import { oneAtATime } from "../../../harness/simulation/process/one-at-a-time.ts";

const trueExit = process.exit.bind(process);
await prepareThread();
const { ScheduleRunner } = await import("../../../harness/lock/explore/runner.ts");
const { withRenewalMode } = await import("../../../harness/lock/explore/observe.ts");
const { searchForLockDefects: search } = await import("../../../harness/lock/explore/search.ts");

for (const subject of JSON.parse(process.argv[2]!)) {
  const runner = oneAtATime(new ScheduleRunner());
  await runner.load(subject);
  const { renewal, holder, ownTimes, warnings, doubt } = await runner.observe();
  const searched = await search({
    lock: withRenewalMode(subject.lock, renewal),
    holder,
    ownTimes,
    seed: 1,
    budget: { schedules: 1 },
    isBrief: true,
    runners: [(schedule) => runner.run(schedule)],
    confirm: async (schedule) => (await runner.run(schedule)).outcome,
  });
  const mistakes = searched.defects.flatMap(({ findings }) => findings.map(({ message }) => message));
  mistakes.push(...[doubt, searched.doubt].filter(Boolean));
  process.stdout.write(`${JSON.stringify({ mistakes, schedules: searched.tried.schedules, warnings })}\n`);
}
trueExit();
