import type { MatrixCellVerdict, MatrixResult } from "../../harness/results/matrix-schema.ts";
import { table } from "./markdown.ts";

/** One lock for each design or library, in its renewing variant. Libraries that behave like `set-nx` are omitted. */
export const LOCKS_ON_PAGE = [
  "set-nx",
  "set-nx-renewing",
  "set-nx-fenced",
  "set-nx-done-marker",
  "redlock",
  "redlock-4",
  "redlock-5-using",
  "sesamecare-redlock-using",
  "redis-semaphore",
  "redlock-universal-using",
  "redis-kit-lock-auto",
  "simple-redis-mutex",
];

export const matrixArguments = ["matrix", "--virtual", "--seed", "1", "--lock", LOCKS_ON_PAGE.join(",")];

const HEADING = "### Matrix results";

/** The page with its last section replaced by this matrix. */
export const withMatrix = (page: string, result: MatrixResult): string => page.split(HEADING)[0] + measuredPart(result);

export function measuredPart(result: MatrixResult): string {
  const { seed, environment, tool } = result;
  const setting = `Measured with \`npx harness matrix --virtual --seed ${seed}\` for each \`--lock\`, with Holdfast ${tool.version} on Node ${environment.node} (\`npm run docs:matrix\`).`;
  return `${HEADING}\n\n${setting}\n\n${tabulate(result)}\n`;
}

/** Locks that are broken on purpose are left out. */
function tabulate({ locks, cells }: MatrixResult): string {
  const rows = locks
    .filter(({ brokenOnPurpose }) => !brokenOnPurpose)
    .map(({ name }) => {
      const own = cells.filter(({ lock, verdict }) => lock === name && verdict !== "not-applicable");
      const scenarios = (wanted: MatrixCellVerdict) =>
        own.filter(({ verdict }) => verdict === wanted).map(({ scenario }) => scenario);
      const held = `${scenarios("held").length}/${own.length}`;
      return [name, held, ...NOT_HELD.map((verdict) => scenarios(verdict).join(", "))];
    });
  return table(["lock", "passed", ...NOT_HELD], rows);
}

const NOT_HELD = ["broke", "hung", "unknown"] as const;
