import { join, resolve } from "node:path";
import { parseArgs } from "node:util";
import { execa } from "execa";
import { findMatrixLocks } from "../../harness/commands/workloads.ts";
import { lockRegistry } from "../../workloads/locks/registry.ts";

const bin = resolve("dist/harness/cli/bin.js");
const folder = resolve("harness-results/agree");

/**
 * Checks that `explore` and `lock --virtual` reach the same verdict for each built-in lock, and with `--real`, that
 * `lock` does too. Each counterexample of the search, whether it shows a defect or something that is not guaranteed, is
 * then replayed as a `lock --virtual` run and must violate the same properties.
 */
export async function soakAgree(args: string[]): Promise<number> {
  const { values, positionals: only } = parseArgs({
    args,
    allowPositionals: true,
    options: {
      seed: { type: "string", default: "1" },
      rounds: { type: "string", default: "3" },
      real: { type: "boolean", default: false },
    },
  });
  const locks = lockRegistry
    .filter(({ name, queue }) => queue === undefined && !name.startsWith("none"))
    .filter(({ name, family }) => only.length === 0 || only.includes(name) || only.includes(family));
  let disagreements = 0;
  for (const { name, capabilities } of await findMatrixLocks(
    locks.map((lock) => lock.name),
    ".",
  )) {
    const common = ["--lock", name, "--seed", values.seed];
    const rounds = ["--rounds", values.rounds, "--duration", `${5 * Number(values.rounds)}s`];
    const run = ["lock", ...common, ...rounds, ...(capabilities.nodes > 1 ? ["--topology", "redlock"] : [])];
    // Use the same number of schedules as the search that `harness lock` runs.
    const explored = await harness("explore", ...common, "--schedules", String(100 * Number(values.rounds)));
    const runs = [await harness(...run, "--virtual"), ...(values.real ? [await harness(...run)] : [])];
    const problems = runs.flatMap(({ status, replay }) => (status === explored.status ? [] : `${status}: ${replay}`));
    for (const { file, inherent, findings, replay } of explored.defects) {
      const again = await harness("replay", join(folder, explored.id, file), "--virtual");
      const isThere = ({ check, class: kind }) =>
        again.findings.some((one) => one.check === check && one.class === kind && !one.inherent === !inherent);
      if (!findings.every((place) => isThere(explored.findings[place]))) problems.push(`other findings: ${replay}`);
    }
    disagreements += problems.length;
    console.log(
      [`${name}: ${explored.status}, ${explored.defects.length} schedules judged again`, ...problems].join("\n  "),
    );
  }
  console.log(`${locks.length} locks, ${disagreements} disagreements.`);
  return disagreements > 0 ? 1 : 0;
}

async function harness(...args: string[]) {
  const { stdout, stderr } = await execa(process.execPath, [bin, ...args, "--out", folder, "--json"], {
    reject: false,
  });
  if (stdout === "") throw new Error(`harness ${args.join(" ")}: ${stderr}`);
  return JSON.parse(stdout);
}
