// Finds and shrinks a 60-event counterexample for each broken CRDT that is a modified copy of a correct one. Prints the
// name, the oracle, the number of remaining events and the CPU time of each, as JSON.
import { loadAdapter } from "../../../harness/converge/adapter/load-adapter.ts";
import { POOL_COUNT } from "../../../harness/converge/schedule/key-pool.ts";
import { Generator } from "../../../harness/converge/schedule/schedule.ts";
import { shrinkAndDescribe } from "../../../harness/converge/search/counterexample.ts";
import { runTask } from "../../../harness/converge/task.ts";
import { possibleKinds } from "../../../harness/converge/world/events.ts";
import { Runner } from "../../../harness/converge/world/runner.ts";

export interface Shrunk {
  name: string;
  oracle: string;
  eventsAfter: number;
  cpuMs: number;
}

const EVENTS = 60;
const MAX_SCHEDULES = 20_000;
const shrunk: Shrunk[] = [];
for (const ref of JSON.parse(process.argv[2]!) as { name: string; path: string }[]) {
  const adapter = await loadAdapter(ref);
  const runner = new Runner(adapter, { regions: 3, maxEvents: EVENTS });
  const kinds = possibleKinds(runner.world);
  const generator = new Generator({
    seed: 1,
    minEvents: EVENTS,
    maxEvents: EVENTS,
    pools: POOL_COUNT,
    kinds,
    regions: [3],
  });
  for (let index = 0; index < MAX_SCHEDULES; index++) {
    const schedule = generator.generate(index).slice();
    const failure = await runner.run(schedule, true);
    if (failure === undefined) continue;
    const start = process.cpuUsage();
    const { eventsAfter } = await runTask(shrinkAndDescribe(runner, schedule, failure.oracle, true));
    const { user, system } = process.cpuUsage(start);
    shrunk.push({ name: ref.name, oracle: failure.oracle, eventsAfter, cpuMs: (user + system) / 1_000 });
    break;
  }
}
console.log(JSON.stringify(shrunk));
