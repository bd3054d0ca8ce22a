// Measures the depth of the simulation search: for each pair in depth/pairs.cjs, how many seeds find the bug with the
// default options. The seeds of a pair share one process. Each seed is charged the CPU time that the process needed for
// the same number of schedules after it started, so the seed runs as many schedules as the command would.
// `--bin` is the bin/harness.js of another built checkout. Version 0.2.0 starts new processes for each seed.
// `--fixed` searches the fixed versions. `--schedules` replaces the time limit, and `--shards` splits the schedules.
// The shards run sequentially until one finds the bug, and the figures are those of that shard.

import { randomUUID } from "node:crypto";
import { createRequire } from "node:module";
import { resolve } from "node:path";
import { parseArgs } from "node:util";
import { startSupervisor } from "../../../harness/core/supervisor/parent.ts";
import { MIN_SCHEDULES } from "../../../harness/search/minimum-depth.ts";
import { medianOf } from "../../../harness/statistics/significance.ts";

const DEFAULT_TIME_MS = 10_000;
/** At least `share` of the seeds must find any bug that needs at most `faults` faults. */
const GOAL = { share: 0.9, faults: 3 };
const FILE = resolve("test/soak/simulations/depth/pairs.sim.cjs");
const pairs: Record<string, { needs: number }> = createRequire(FILE)("./pairs.cjs");

interface Finding {
  schedules: number;
  cpuMs: number;
  faults: number;
}

export async function soakDepth(args: string[]): Promise<number> {
  const { values, positionals } = parseArgs({
    args,
    allowPositionals: true,
    options: {
      seeds: { type: "string", default: "20" },
      bin: { type: "string", default: "bin/harness.js" },
      fixed: { type: "boolean", default: false },
      schedules: { type: "string" },
      shards: { type: "string", default: "1" },
    },
  });
  const seeds = Number(values.seeds);
  const unknown = positionals.find((name) => !Object.hasOwn(pairs, name));
  if (unknown !== undefined || !Number.isInteger(seeds) || seeds < 1) {
    console.error(
      unknown === undefined
        ? `--seeds takes a whole number from 1 on, not "${values.seeds}".`
        : `There is no pair "${unknown}". Use ${Object.keys(pairs).join(", ")}.`,
    );
    return 64;
  }
  const [schedules, shards] = [
    values.schedules === undefined ? undefined : Number(values.schedules),
    Number(values.shards),
  ];
  if (![schedules ?? 1, shards].every((count) => Number.isInteger(count) && count >= 1)) {
    console.error(
      `--schedules and --shards take whole numbers from 1 on, not ${values.schedules} and ${values.shards}.`,
    );
    return 64;
  }
  let isWrong = false;
  printRow("pair", "needs", "found", "schedules", "processor", "shrunk to");
  for (const name of positionals.length > 0 ? positionals : Object.keys(pairs)) {
    const { needs } = pairs[name]!;
    const member = `${values.fixed ? "fixed" : "broken"}_${name.replaceAll("-", "_")}`;
    const found = await searchSeeds(resolve(values.bin, "../.."), member, { seeds, schedules, shards });
    const middle = (key: keyof Finding) => medianOf(found.map((finding) => finding[key]));
    const sizes = [...new Set(found.map(({ faults }) => faults))].sort();
    const figures = found.length > 0 ? [middle("schedules"), `${(middle("cpuMs") / 1e3).toFixed(2)} s`, sizes] : [];
    printRow(name, needs, `${found.length}/${seeds}`, ...figures);
    const isMissed = needs <= GOAL.faults && found.length < GOAL.share * seeds;
    isWrong ||= values.fixed ? found.length > 0 : isMissed || sizes.some((size) => size < needs);
  }
  return Number(isWrong);
}

function printRow(name: string, ...cells: unknown[]): void {
  console.log(name.padEnd(22) + cells.map((cell) => String(cell).padStart(11)).join(""));
}

/**
 * Runs a checkout's search once per seed. The search is loaded from source, and uses the checkout's built simulation
 * process.
 */
async function searchSeeds(
  checkout: string,
  member: string,
  { seeds, schedules, shards }: { seeds: number; schedules: number | undefined; shards: number },
): Promise<Finding[]> {
  const load = (file: string) => import(resolve(checkout, "harness/simulation/explore", file));
  const [{ searchSimulation }, { startSimulationProcess }] = [
    await load("search.ts"),
    await load("virtual-process.ts"),
  ];
  const simulation = { file: FILE, member };
  const owner = { supervisor: await startSupervisor({ runId: randomUUID() }), signal: new AbortController().signal };
  const child = startSimulationProcess(simulation, owner);
  const costsMs: number[] = [];
  const found: Finding[] = [];
  try {
    const search = async (seed: number, shard: object | undefined): Promise<Finding | undefined> => {
      let [runs, cpuMs] = [0, 0];
      const run = async (order: object) => {
        const number = runs++;
        const outcome = await child.run({ ...order, isFresh: false });
        costsMs.push(outcome.cpuMs);
        return { ...outcome, cpuMs: costsMs[number] };
      };
      const onProgress = (progress: { cpuMs: number }) => {
        cpuMs = progress.cpuMs;
      };
      const options = {
        seed,
        schedules,
        shard,
        timeMs: DEFAULT_TIME_MS,
        minSchedules: MIN_SCHEDULES.simulation,
        isTimeGiven: false,
        cores: 1,
        onProgress,
        ...owner,
      };
      const { confirmed, properties } = await searchSimulation(simulation, options, () => ({ run, end() {} }));
      const doubt = properties.find(({ state }: { state: string }) => state !== "held");
      if (confirmed) return { schedules: confirmed.foundAfter, cpuMs, faults: confirmed.schedule.faults.length };
      if (doubt) throw new Error(`${member}, seed ${seed}: ${doubt.message}`);
      return undefined;
    };
    for (let seed = 1; seed <= seeds; seed++) {
      let finding: Finding | undefined;
      for (let index = 0; index < shards && !finding; index++)
        finding = await search(seed, shards > 1 ? { index, count: shards } : undefined);
      if (finding) found.push(finding);
    }
  } finally {
    child.end();
    await owner.supervisor.close();
  }
  return found;
}
