// One lock's resources over the rounds of a long real run.
import type { Leak, LeakTest } from "../../results/leak-schema.ts";
import type { Levels } from "../leaks/count.ts";
import type { ServerCounts } from "../leaks/server-census.ts";
import { findSteadyGrowth, MIN_READINGS, Readings } from "../leaks/steady-growth.ts";
import { LARGEST_BOUND } from "../leaks/terms.ts";

/** What the workers and the server of a lock or baseline hold between two rounds. */
export interface ResourcesInUse {
  /** By process id. A worker that did not answer is absent. */
  workers: ReadonlyMap<number | undefined, Levels>;
  /** Absent if the server's keys do not outlive a round. */
  server: ServerCounts | undefined;
}

type What = Leak["what"];

interface Rule {
  resource: Leak["resource"];
  /** A pool or cache may reach this level, in each worker or in the server. */
  bound: number;
  minGrowth: number;
}

const LIKE_A_CACHE = { bound: LARGEST_BOUND, minGrowth: 20 };
/** A pool of 50, and the few that any process has. */
const LIKE_A_POOL = { bound: 55, minGrowth: 5 };
/** Over 16 rounds of `set-nx-fenced`, a worker's heap grew by 0.6 MB, of which 0.1 MB was beyond the baseline's. */
const MIN_HEAP_GROWTH_BYTES = 750_000;

const RULES: Readonly<Record<What, Rule>> = {
  keys: { resource: "keys", ...LIKE_A_CACHE },
  members: { resource: "keys", ...LIKE_A_CACHE },
  scripts: { resource: "keys", ...LIKE_A_CACHE },
  subscriptions: { resource: "listeners", ...LIKE_A_CACHE },
  timers: { resource: "timers", ...LIKE_A_CACHE },
  listeners: { resource: "listeners", ...LIKE_A_CACHE },
  connections: { resource: "connections", ...LIKE_A_POOL },
  files: { resource: "connections", ...LIKE_A_POOL },
  threads: { resource: "timers", ...LIKE_A_POOL },
  heap: { resource: "heap", bound: Number.NEGATIVE_INFINITY, minGrowth: MIN_HEAP_GROWTH_BYTES },
};

/** These fill the heap too, and are the better finding. */
const IN_THE_HEAP: readonly What[] = ["timers", "listeners", "connections"];

const entriesOf = (levels: Levels) => Object.entries(levels) as [What, number][];

export function averageLevels(workers: ResourcesInUse["workers"]): Levels {
  const means: Levels = {};
  for (const [what, level] of [...workers.values()].flatMap(entriesOf))
    means[what] = (means[what] ?? 0) + level / workers.size;
  return means;
}

export class LockGrowth {
  private readonly workerCount: number;
  private readonly ofServer = new Map<What, Readings>();
  /** The means over the workers. They begin anew when a process is replaced. */
  private readonly ofWorkers = new Map<What, Readings>();
  private origins: ServerCounts["origins"] = {};
  private pids = "";

  constructor(workerCount: number) {
    this.workerCount = workerCount;
  }

  /** @param baselineHeapBytes the heap of a worker that runs the same jobs without a lock */
  add(round: { calls: number; loadMs: number }, { workers, server }: ResourcesInUse, baselineHeapBytes: number): void {
    const pids = [...workers.keys()].sort().join();
    if (pids !== this.pids) this.ofWorkers.clear();
    this.pids = pids;
    const note = (series: Map<What, Readings>, levels: Levels): void => {
      for (const [what, level] of entriesOf(levels))
        series
          .getOrInsertComputed(what, () => new Readings())
          .add(what === "heap" ? level - baselineHeapBytes : level, round);
    };
    note(this.ofWorkers, averageLevels(workers));
    note(this.ofServer, server?.levels ?? {});
    this.origins = { ...this.origins, ...server?.origins };
  }

  /** Adds the steady growth so far to what virtual time has found. */
  addTo(test: LeakTest): LeakTest {
    const found = [...test.found];
    const inLongRun = new Set<Leak["resource"]>();
    for (const [what, all] of [...this.ofServer, ...this.ofWorkers]) {
      const { resource, bound, minGrowth } = RULES[what];
      // A level may rise until the lock's finite timers begin to fire. The heap may also rise until a cache is full.
      const warmUpCalls = what === "heap" ? LARGEST_BOUND * this.workerCount : 0;
      const readings = all
        .list()
        .filter(({ calls, atMs }) => calls >= warmUpCalls && atMs >= (test.longestTimerMs ?? 0));
      if (readings.length < MIN_READINGS) continue;
      inLongRun.add(resource);
      const growth = readings.at(-1)!.level > bound ? findSteadyGrowth(readings, minGrowth) : undefined;
      if (!growth || this.isKnown(what, test)) continue;
      const grewBy = growth.grewBy * (this.ofWorkers.has(what) ? this.workerCount : 1);
      found.push({
        resource,
        what,
        ...this.origins[what],
        grewBy,
        calls: growth.calls,
        perCall: grewBy / growth.calls,
      });
    }
    const explainsHeap = found.some(({ what }) => IN_THE_HEAP.includes(what));
    if (explainsHeap && found.some(({ what }) => what === "heap")) inLongRun.delete("heap");
    return { ...test, found: found.filter(({ what }) => what !== "heap" || !explainsHeap), inLongRun: [...inLongRun] };
  }

  /** Whether virtual time has already reported this growth, or has shown that it is a counter or ends with age. */
  private isKnown(what: What, { found, kept, trimmed = [] }: LeakTest): boolean {
    const harmless = [...trimmed, ...kept.flatMap(({ pattern, ttlMs }) => (ttlMs === undefined ? pattern : []))];
    return found.some((leak) => leak.what === what) || harmless.includes(this.origins[what]?.command ?? "");
  }
}
