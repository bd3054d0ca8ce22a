import type { CellVerdict, MatrixResult } from "../../harness/results/matrix-schema.ts";
import { table } from "./markdown.ts";

/** The part of `docs/matrix.md` from `## Measured` on, for a virtual matrix. Locks that are broken on purpose are left out. */
export function measuredPart({ locks, cells, seed, environment, tool }: MatrixResult): string {
  const rows = locks
    .filter(({ brokenOnPurpose }) => !brokenOnPurpose)
    .map(({ name }) => {
      const own = cells.filter(({ lock, verdict }) => lock === name && verdict !== "not-applicable");
      const scenarios = (wanted: CellVerdict) =>
        own.filter(({ verdict }) => verdict === wanted).map(({ scenario }) => scenario);
      const held = `${scenarios("held").length}/${own.length}`;
      return [name, held, ...NOT_HELD.map((verdict) => scenarios(verdict).join(", "))];
    });
  const setting = `\`npx harness matrix --virtual --seed ${seed}\`, with Holdfast ${tool.version} on Node ${environment.node}:`;
  return `## Measured\n\n${setting}\n\n${table(["lock", "held", ...NOT_HELD], rows)}\n`;
}

const NOT_HELD = ["broke", "hung", "unknown"] as const;
