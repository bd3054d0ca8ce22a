import type { Benchmark, Figure } from "./figure.ts";

/** One benchmark's entry in docs/benchmarks.md. */
interface Entry {
  rows: string[];
  method: string;
}

export interface BenchmarkFigures extends Pick<Benchmark, "name" | "method"> {
  figures: readonly Figure[];
  machine: string;
}

const head = `# Benchmarks

Each figure is measured together with a point of comparison, its _peer_, in the same run. **Cost** is the figure's time or memory per operation divided by the peer's, so **lower is always better**: 0.50 means twice as fast. It depends less on the machine than the figures do.

In a clone, \`npm run bench -- [NAME] [--write]\` runs these and more detailed benchmarks, and updates this page. \`harness bench\` measures individual operations without a clone:

<!-- test: replace "clock measure" with "clock --time 20ms --rounds 2" -->

\`\`\`sh
npx harness bench clock measure
\`\`\``;

const tableHead = "| benchmark | figure | peer | cost |\n| --- | --- | --- | --- |";

/**
 * Returns the page with one benchmark's figures updated. Other entries are kept only if they were measured on the same
 * machine. `names` gives the order of the entries.
 */
export function pageText(old: string, result: BenchmarkFigures, names: readonly string[]): string {
  const machine = `Machine: ${result.machine}.`;
  const known = entriesOf(old.includes(machine) ? old : "");
  const shown = result.figures.filter(({ detail, peer, isPeerEarlierBuild }) => peer && !detail && !isPeerEarlierBuild);
  known.set(result.name, { ...result, rows: rowsOf(result.name, shown.map(toCost)) });
  const entries = names.flatMap((name) => (known.has(name) ? [{ ...known.get(name)!, name }] : []));
  const methods = entries.map(({ name, method }) => `- **${name}**: ${method}.`);
  const table = [tableHead, ...entries.flatMap(({ rows }) => rows)].join("\n");
  return `${[head, table, machine, "## Methods", methods.join("\n")].join("\n\n")}\n`;
}

/** The page shows every ratio as a cost, so ratios of speeds are inverted. */
function toCost(figure: Figure): Figure {
  const { measured, ratio, goal } = figure;
  const isSpeed = goal ? "atLeast" in goal : measured.endsWith("/s");
  return isSpeed && ratio ? { ...figure, ratio: 1 / ratio } : figure;
}

function entriesOf(page: string): Map<string, Entry> {
  const entries = new Map<string, Entry>();
  for (const [, name, method] of page.matchAll(/^- \*\*(.*?)\*\*: (.*)\.$/gm))
    entries.set(name!, { rows: [], method: method! });
  let entry: Entry | undefined;
  for (const [row, name] of page.matchAll(/^\| (.*?) ?\|.*$/gm)) {
    if (name !== "") entry = entries.get(name!);
    entry?.rows.push(row);
  }
  return entries;
}

/** Formats a benchmark's figures as table rows. Only the first row shows the benchmark's name. */
export function rowsOf(benchmark: string, figures: readonly Figure[]): string[] {
  return figures.map(({ name, measured, peer, ratio }, index) => {
    const cells = [index === 0 ? benchmark : "", `${name}: ${measured}`, peer, ratio?.toFixed(ratio < 10 ? 2 : 0)];
    return `|${cells.map((cell) => (cell ? ` ${cell} ` : " ")).join("|")}|`;
  });
}
