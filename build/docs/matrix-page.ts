import type { CellVerdict, MatrixResult } from "../../harness/results/matrix-schema.ts";
import { table } from "./markdown.ts";

const VIRTUAL = "### JavaScript locks";
const REAL = "### Locks in other languages";

/** The page with the section of this matrix replaced. A matrix on real processes is that of the locks that `harness init` writes. */
export function withMatrix(page: string, result: MatrixResult): string {
  const [before = "", virtual = "", real = ""] = page.split(new RegExp(`^(?=(?:${VIRTUAL}|${REAL})$)`, "m"));
  return result.config.virtual
    ? `${before}${measuredPart(result)}\n${real}`
    : `${before}${virtual}\n${realPart(result)}`;
}

export function measuredPart(result: MatrixResult): string {
  return `${VIRTUAL}\n\n${describeSetting("--virtual", result)}\n\n${tabulate(result)}\n`;
}

function realPart(result: MatrixResult): string {
  const locks = "the example locks from [`harness init python` and `php`](guides/lock-in-another-language.md)";
  return `${REAL}\n\nThese are ${locks}, on real processes.\n${describeSetting("", result)}\n\n${tabulate(result)}\n`;
}

const describeSetting = (flag: string, { seed, environment, tool }: MatrixResult): string =>
  `\`npx harness matrix ${`${flag} --seed ${seed}`.trim()}\`, with Holdfast ${tool.version} on Node ${environment.node}:`;

/** Locks that are broken on purpose are left out. */
function tabulate({ locks, cells }: MatrixResult): string {
  const rows = locks
    .filter(({ brokenOnPurpose }) => !brokenOnPurpose)
    .map(({ name }) => {
      const own = cells.filter(({ lock, verdict }) => lock === name && verdict !== "not-applicable");
      const scenarios = (wanted: CellVerdict) =>
        own.filter(({ verdict }) => verdict === wanted).map(({ scenario }) => scenario);
      const held = `${scenarios("held").length}/${own.length}`;
      return [name, held, ...NOT_HELD.map((verdict) => scenarios(verdict).join(", "))];
    });
  return table(["lock", "passed", ...NOT_HELD], rows);
}

const NOT_HELD = ["broke", "hung", "unknown"] as const;
