import type { Benchmark, Figure } from "./figure.ts";
import { BASE } from "./large-service.ts";
import { harness } from "./simulation.ts";
import { sized } from "./size.ts";

const LOCK = ["--lock", "./lock.ts", "--call", "withLock(name, ttlMs, work)"];
const QUEUE = ["--virtual", "--bullmq", "invoices", "--effect", "sent (\\S+)"];
const BUDGET = ["--cores", "1", ...sized([], ["--schedules", "30"])];

/** Both builds search this checkout's broken programs. */
const SEARCHES = [
  { name: "the lock example", folder: "examples/lock", args: ["explore", ...BUDGET, ...LOCK] },
  {
    name: "a BullMQ worker",
    folder: "test/bench/programs",
    args: ["app", ...BUDGET, ...QUEUE, "--", "node", "invoice-worker.mjs"],
  },
];

const format = (ms: number): string => `${(ms / 1e3).toFixed(1)} s`;

/** What a new kind of schedule adds to a default search, which does not end before all targeted schedules have run. */
export const exampleSearches: Benchmark = {
  name: "example searches",
  method: "Processor time of a default search on one core, including startup and shrinking",
  async run() {
    const figures: Figure[] = [];
    for (const { name, folder, args } of SEARCHES) {
      const { cpuMs } = await harness(folder, args);
      const earlier = BASE === undefined ? undefined : await harness(folder, args, 0, BASE);
      const comparison = earlier && {
        peer: `earlier build: ${format(earlier.cpuMs)}`,
        ratio: cpuMs / earlier.cpuMs,
        goal: { atMost: 1.15 },
      };
      figures.push({ name, measured: format(cpuMs), detail: true, ...comparison });
    }
    return figures;
  },
};
