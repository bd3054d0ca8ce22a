import { resolve } from "node:path";
import { execa } from "execa";
import { type SimulationResult, simulationResultSchema } from "../../../harness/results/simulation-schema.ts";

const bin = resolve("dist/harness/cli/bin.js");
export const RESULTS = resolve("harness-results/soak-simulations");

/** Runs `harness explore` or `harness replay` for a simulation. */
export async function harness(args: readonly string[], cwd = "."): Promise<SimulationResult> {
  const { stdout, stderr } = await execa(process.execPath, [bin, ...args, "--json", "--out", RESULTS], {
    cwd,
    reject: false,
  });
  if (stdout === "") throw new Error(`harness ${args.join(" ")}: ${stderr}`);
  return simulationResultSchema.parse(JSON.parse(stdout));
}

/** Returns whether a result's counterexample also reproduces on real processes. */
export async function happensForReal({ id }: SimulationResult, cwd = "."): Promise<boolean> {
  return (await harness(["replay", resolve(RESULTS, id), "--real"], cwd)).status === "failed";
}
