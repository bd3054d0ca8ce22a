import { parseArgs } from "node:util";
import { compareModel } from "../fixtures/simulation/compare-model.ts";

const COMMANDS_AT_ONCE = 100_000;

/**
 * Runs a long differential test of the simulated Redis against a real one, and prints each command whose replies
 * differ.
 */
export async function soakModel(args: string[]): Promise<number> {
  const { values } = parseArgs({
    args,
    options: { commands: { type: "string", default: "10000000" }, seed: { type: "string", default: "1" } },
  });
  const total = Number(values.commands);
  let differences = 0;
  for (let sent = 0, seed = Number(values.seed); sent < total; sent += COMMANDS_AT_ONCE, seed++) {
    const found = await compareModel({ seed, commands: Math.min(COMMANDS_AT_ONCE, total - sent) });
    for (const difference of found) console.log(JSON.stringify({ seed, ...difference }, null, 2));
    differences += found.length;
    console.log(`${sent + COMMANDS_AT_ONCE} commands, ${differences} differences, seed ${seed}`);
  }
  return differences === 0 ? 0 : 1;
}
