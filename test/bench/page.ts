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

A figure and its peer are measured in turns, in one run. Their ratio depends on the machine and its load less than either figure does. Where a benchmark has rounds, the
ratio is the median of the rounds' ratios, and can differ from the ratio of the two medians.

In a clone, \`npm run bench -- [NAME] [--write]\` measures them, prints more detail and the goals, and writes this page. \`harness bench\` measures single
operations, and needs no clone:

<!-- test: replace "clock measure" with "clock --time 20ms --rounds 2" -->

\`\`\`sh
npx harness bench clock measure
\`\`\``;

const tableHead = "| benchmark | figure | peer | ratio |\n| --- | --- | --- | --- |";

/** The page with the new figures of one benchmark. The others stay as they are. `names` has all benchmarks, in their order. */
export function pageText(old: string, result: BenchmarkFigures, names: readonly string[]): string {
  const known = entriesOf(old);
  const shown = result.figures.filter(({ detail }) => !detail);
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
