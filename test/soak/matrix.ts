import { execa } from "execa";
import { type MatrixCell, matrixResultSchema } from "../../harness/results/matrix-schema.ts";

/** The minimum share of cells that must agree. Some cells depend on chance, so two runs never agree completely. */
const LEAST_SHARE = 0.95;

/**
 * Compares the matrix in virtual time with the matrix on real processes. The full real matrix takes almost an hour.
 * @param only options of `harness matrix` that choose locks and scenarios
 */
export async function soakMatrix(only: string[]): Promise<number> {
  const virtualCells = await runMatrix(["--virtual", ...only]);
  let same = 0;
  for (const real of await runMatrix(only)) {
    const virtual = virtualCells.find(({ lock, scenario }) => lock === real.lock && scenario === real.scenario)!;
    if (virtual.verdict === real.verdict) same += 1;
    else console.log(`${real.lock} ${real.scenario}: real ${describe(real)}, virtual ${describe(virtual)}`);
  }
  console.log(`${same} of ${virtualCells.length} virtual cells have the verdict of real processes.`);
  return same >= LEAST_SHARE * virtualCells.length ? 0 : 1;
}

const describe = ({ verdict, evidence }: MatrixCell): string =>
  evidence.length === 0 ? verdict : `${verdict} (${evidence.map((finding) => finding.class).join(", ")})`;

async function runMatrix(args: readonly string[]): Promise<MatrixCell[]> {
  const command = ["dist/harness/cli/bin.js", "matrix", "--seed", "1", "--json", "--quiet", ...args];
  const { stdout, stderr } = await execa(process.execPath, command, { reject: false });
  if (stdout === "") throw new Error(`The matrix did not run: ${stderr}`);
  return matrixResultSchema.parse(JSON.parse(stdout)).cells.filter(({ verdict }) => verdict !== "not-applicable");
}
