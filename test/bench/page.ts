import type { Benchmark, Figure } from "./figure.ts";

/** What the page says of one benchmark. */
interface Entry {
  rows: string[];
  method: string;
  machine: string;
}

export interface BenchmarkFigures extends Pick<Benchmark, "name" | "method"> {
  figures: readonly Figure[];
  machine: string;
}

const head = `# Benchmarks

Most figures are measured together with a point of comparison, their _peer_, in the same run. Compare figures only within a row, because the rows come from different runs and machines. **Cost** is Holdfast's time or memory per operation divided by the peer's, so **lower is always better**: 0.50 means twice as fast. It depends less on the machine than the figures do. For benchmarks with several rounds, it is the median of the rounds' ratios.

The main results come first. In a clone, \`npm run bench -- [NAME] [--write]\` repeats the measurements and updates this page. \`harness bench\` measures individual operations without a clone:

<!-- test: replace "clock measure" with "clock --time 20ms --rounds 2" -->

\`\`\`sh
npx harness bench clock measure
\`\`\``;

const tableHead = "| benchmark | figure | peer | cost |\n| --- | --- | --- | --- |";

/** The page with the new figures of one benchmark. The others stay as they are. `names` has all benchmarks, in their order. */
export function pageText(old: string, result: BenchmarkFigures, names: readonly string[]): string {
  const known = entriesOf(old);
  const shown = result.figures.filter(({ detail }) => !detail).map(toPageFigure);
  known.set(result.name, { ...result, rows: rowsOf(result.name, shown) });
  const entries = names.flatMap((name) => (known.has(name) ? [{ ...known.get(name)!, name }] : []));
  const countOf = (machine: string) => entries.filter((entry) => entry.machine === machine).length;
  const [usual] = entries.map(({ machine }) => machine).sort((a, b) => countOf(b) - countOf(a));
  const methods = entries.map(
    ({ name, method, machine }) => `- **${name}**: ${method}.${machine === usual ? "" : ` Machine: ${machine}.`}`,
  );
  const table = [tableHead, ...entries.flatMap(({ rows }) => rows)].join("\n");
  return `${[head, table, `Machine, unless a method names another: ${usual}.`, "## Methods", methods.join("\n")].join("\n\n")}\n`;
}

/** The page shows every ratio as a cost, so ratios of speeds are inverted. */
function toPageFigure({ name, measured, peer, ratio, goal, isPeerEarlierBuild }: Figure): Figure {
  if (peer === undefined || isPeerEarlierBuild) return { name, measured };
  if (ratio === undefined) return { name, measured, peer };
  const isSpeed = goal ? "atLeast" in goal : measured.endsWith("/s");
  return { name, measured, peer, ratio: isSpeed ? 1 / ratio : ratio };
}

function entriesOf(page: string): Map<string, Entry> {
  const usual = /^Machine, unless a method names another: (.*)\.$/m.exec(page)?.[1] ?? "";
  const entries = new Map<string, Entry>();
  for (const [, name, method, machine] of page.matchAll(/^- \*\*(.*?)\*\*: (.*?)\.(?: Machine: (.*)\.)?$/gm))
    entries.set(name!, { rows: [], method: method!, machine: machine ?? usual });
  let entry: Entry | undefined;
  for (const [row, name] of page.matchAll(/^\| (.*?) ?\|.*$/gm)) {
    if (name !== "") entry = entries.get(name!);
    entry?.rows.push(row);
  }
  return entries;
}

/** Only the first row names the benchmark. */
export function rowsOf(benchmark: string, figures: readonly Figure[]): string[] {
  return figures.map(({ name, measured, peer, ratio }, index) => {
    const cells = [index === 0 ? benchmark : "", `${name}: ${measured}`, peer, ratio?.toFixed(ratio < 10 ? 2 : 0)];
    return `|${cells.map((cell) => (cell ? ` ${cell} ` : " ")).join("|")}|`;
  });
}
