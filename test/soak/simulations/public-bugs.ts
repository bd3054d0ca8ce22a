import { copyFileSync, cpSync, existsSync, mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { execa } from "execa";
import { happensForReal, harness, RESULTS } from "./explore.ts";

const SOURCES = "test/soak/simulations/public-bugs";

interface Bug {
  name: string;
  affected: string;
  fixed?: string;
  beside: readonly string[];
  /**
   * The folder of a simulation specific to this bug, which contains `sim.mjs`. By default, `recovers.sim.mjs` runs
   * `NAME.cjs`.
   */
  simulation?: string;
}

/** The bugs that docs/defects.md and test/findings/README.md list for simulations. */
const BUGS: readonly Bug[] = [
  { name: "rate-limit-redis", affected: "3.0.2", fixed: "3.1.0", beside: ["ioredis@4"] },
  { name: "ioredis", affected: "4.28.3", fixed: "4.28.5", beside: [] },
  { name: "redis", affected: "4.0.0", fixed: "4.0.1", beside: [] },
  { name: "bullmq", affected: "5.7.8", fixed: "5.7.15", beside: [] },
  { name: "bullmq", affected: "6.1.2", fixed: "6.9.0", beside: ["ioredis@5"] },
  { name: "bee-queue", affected: "2.0.0", beside: [], simulation: "bee-queue" },
  { name: "bentocache", affected: "1.6.1", beside: ["ioredis@5"], simulation: "bentocache" },
  {
    name: "@socket.io/redis-streams-adapter",
    affected: "0.3.1",
    beside: ["ioredis@5", "socket.io@4", "socket.io-client@4"],
    simulation: "redis-streams-adapter",
  },
];

/** Searches packages from the registry, with the default options. A fixed version must pass. */
export async function soakPublicBugs(args: string[]): Promise<number> {
  const { values, positionals: only } = parseArgs({
    args,
    allowPositionals: true,
    options: { real: { type: "boolean" } },
  });
  const isChosen = ({ name, affected }: Bug) =>
    only.length === 0 || only.some((word) => `${name}@${affected}`.startsWith(word));
  let missed = 0;
  for (const bug of BUGS.filter(isChosen)) {
    const { name, affected, fixed } = bug;
    for (const version of fixed ? [affected, fixed] : [affected]) {
      const folder = await projectWith(bug, version);
      const result = await harness(["explore", "sim.mjs", "--seed", "1"], folder);
      const { status, schedules, counterexample, statusReason } = result;
      if (status !== (version === affected ? "failed" : "passed")) missed += 1;
      const real = values.real && counterexample ? ` On real processes: ${await happensForReal(result, folder)}.` : "";
      console.log(
        `${name}@${version}: ${status} after ${schedules} schedules. ${counterexample?.steps.join(" ") ?? statusReason}${real}`,
      );
    }
  }
  return missed > 0 ? 1 : 0;
}

async function projectWith({ name, beside, simulation }: Bug, version: string): Promise<string> {
  const folder = join(RESULTS, `${name}@${version}`);
  mkdirSync(folder, { recursive: true });
  if (simulation) {
    cpSync(join(SOURCES, simulation), folder, { recursive: true });
  } else {
    copyFileSync(join(SOURCES, "recovers.sim.mjs"), join(folder, "sim.mjs"));
    copyFileSync(join(SOURCES, `${name}.cjs`), join(folder, "program.cjs"));
  }
  if (existsSync(join(folder, "node_modules", name))) return folder;
  writeFileSync(join(folder, "package.json"), '{ "private": true }');
  // Without --before, an old package would be installed with newer dependencies that contain later fixes.
  const published = JSON.parse((await execa("npm", ["view", name, "time", "--json"])).stdout)[version];
  const before = new Date(Date.parse(published) + 3_600_000).toISOString();
  const flags = ["--ignore-scripts", "--legacy-peer-deps", "--omit=optional", "--no-audit", `--before=${before}`];
  await execa("npm", ["install", ...flags, `${name}@${version}`, ...beside], { cwd: folder });
  return folder;
}
