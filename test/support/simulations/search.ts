import { startHarness } from "../run-harness.ts";
import { IOREDIS, project, simulationOf } from "./project.ts";

export async function harness(cwd, ...args) {
  const { stdout, stderr, exitCode } = await startHarness([...args, "--json"], cwd);
  if (stdout === "") throw new Error(stderr);
  return { exitCode, ...JSON.parse(stdout) };
}

export const explore = (cwd, file, ...args) => harness(cwd, "explore", file, "--seed", "1", ...args);

/** Runs a search on a simulation that spawns the given program. */
export async function exploreProgram(
  code,
  { options = {}, before = "", after = "", env = {}, args = [], run = "1s" } = {},
) {
  const body = `${before}; sim.spawn("./a.mjs", ${JSON.stringify({ env })}); await sim.run("${run}"); await sim.settle("2s"); ${after}`;
  const cwd = project({ "a.mjs": `${IOREDIS}\n${code}`, "a.sim.mjs": simulationOf(body, options) });
  const result = await harness(cwd, "explore", "a.sim.mjs", "--seed", "1", "--cores", "1", ...args);
  return { ...result, replay: (...more) => harness(cwd, "replay", ...more) };
}

export const IS_TRUE = "assert.ok(sim.messages.every(({ data }) => data))";
