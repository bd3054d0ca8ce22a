// Runs one contestant of a benchmark. Each has its own process, so that the JIT compiler optimises the code for that
// contestant's objects only. The process receives batches of schedules, runs them, and replies with each batch's CPU
// time in µs.
//   node contestant.mjs MODULE CONTESTANT EVENTS
import type { CrdtModule } from "../../../harness/contracts/crdt-adapter.ts";
import { POOL_COUNT } from "../../../harness/converge/schedule/key-pool.ts";
import { Generator, HEAD } from "../../../harness/converge/schedule/schedule.ts";
import { DEEP_EVERY } from "../../../harness/converge/threads/replica-worker.ts";
import { possibleKinds } from "../../../harness/converge/world/events.ts";
import { Runner } from "../../../harness/converge/world/runner.ts";
import type { Failure } from "../../../harness/converge/world/world.ts";
import { BareLoop } from "./bare-loop.ts";

export type Contestant = "bare loop" | "step tier" | "default tiers";

export interface Batch {
  first: number;
  count: number;
}

const REGIONS = 3;
const [modulePath = "", contestant = "default tiers", events = "20"] = process.argv.slice(2);
const maxEvents = Number(events);
const adapter = await ((await import(modulePath)) as CrdtModule).createAdapter({});
const runner = new Runner(adapter, { regions: REGIONS, maxEvents, stepTierOnly: contestant === "step tier" });
const deepEvery = DEEP_EVERY[adapter.style];
const kinds = possibleKinds(runner.world);
const generator = new Generator({ seed: 1, minEvents: maxEvents, maxEvents, pools: POOL_COUNT, kinds, regions: [3] });
const run = chooseRun();

process.on("message", ({ first, count }: Batch) => {
  const start = process.cpuUsage();
  for (let index = first; index < first + count; index++) run(generator.generate(index));
  const { user, system } = process.cpuUsage(start);
  process.send!(user + system);
});
process.send!("ready");

function chooseRun(): (schedule: Int32Array) => void {
  if (contestant === "bare loop") {
    const bare = new BareLoop(adapter, REGIONS);
    return (schedule) => bare.run(schedule);
  }
  return (schedule) => {
    const deep = contestant === "default tiers" && schedule[HEAD.deep]! % deepEvery === 0;
    const failure = runner.run(schedule, deep) as Failure | undefined;
    if (failure !== undefined) throw new Error(`${failure.oracle} in a benchmark: ${failure.actual}`);
  };
}
