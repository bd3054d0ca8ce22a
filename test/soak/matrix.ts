import { readFileSync } from "node:fs";
import { execa } from "execa";
import { readMeasuredPart } from "../../build/docs/matrix-page.ts";
import { groupBy } from "../../harness/core/collections.ts";
import { type MatrixCell, matrixResultSchema } from "../../harness/results/matrix-schema.ts";

/** Chance decides some cells, so two runs never agree in all of them. */
const LEAST_SHARE = 0.95;

/**
 * Compares the virtual matrix with real processes. The whole real matrix takes most of an hour, so its verdicts are read from
 * docs/matrix.md. Only the cells that differ from these run on real processes again.
 * @param only options of `harness matrix` that choose locks and scenarios
 */
export async function soakMatrix(only: string[]): Promise<number> {
  const { seed, verdictOf } = readMeasuredPart(readFileSync("docs/matrix.md", "utf8"));
  const cells = await runMatrix(seed, ["--virtual", ...only]);
  const doubted = cells.filter((cell) => cell.verdict !== verdictOf(cell));
  console.log(`${cells.length - doubted.length} of ${cells.length} virtual cells have the verdict of docs/matrix.md.`);
  let same = cells.length - doubted.length;
  for (const [lock, own] of groupBy(doubted, (cell) => cell.lock)) {
    const scenarios = own.flatMap(({ scenario }) => ["--scenario", scenario]);
    for (const real of await runMatrix(seed, ["--lock", lock, "--side-by-side", "2", ...scenarios])) {
      const virtual = own.find(({ scenario }) => scenario === real.scenario)!;
      if (virtual.verdict === real.verdict) same += 1;
      const verdicts = `page ${verdictOf(real)}, real ${describe(real)}, virtual ${describe(virtual)}`;
      console.log(`${virtual.verdict === real.verdict ? "same   " : "DIFFERS"} ${lock} ${real.scenario}: ${verdicts}`);
    }
  }
  console.log(`${same} of ${cells.length} have the verdict of the page or of the new run on real processes.`);
  return same >= LEAST_SHARE * cells.length ? 0 : 1;
}

const describe = ({ verdict, evidence }: MatrixCell): string =>
  evidence.length === 0 ? verdict : `${verdict} (${evidence.map((finding) => finding.class).join(", ")})`;

async function runMatrix(seed: string, args: readonly string[]): Promise<MatrixCell[]> {
  const command = ["dist/harness/cli/bin.js", "matrix", "--seed", seed, "--json", "--quiet", ...args];
  const { stdout, stderr } = await execa(process.execPath, command, { reject: false });
  if (stdout === "") throw new Error(`The matrix did not run: ${stderr}`);
  return matrixResultSchema.parse(JSON.parse(stdout)).cells.filter(({ verdict }) => verdict !== "not-applicable");
}
