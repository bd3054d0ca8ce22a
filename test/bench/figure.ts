/** One measurement of a benchmark. Its peer, if it has one, is a baseline that is measured in the same run. */
export interface Figure {
  /** A description of what is measured. */
  name: string;
  /** Value with its unit, such as `0.21 ms` or `23,100 /s`. */
  measured: string;
  /** The name of the peer, and its value. */
  peer?: string;
  /** measured / peer. For a speed-up, whose goal is `atLeast`, it is the ratio of the speeds. */
  ratio?: number;
  /** The goal for `ratio`. An absolute goal would say more about the machine than about the code. */
  goal?: { atMost: number } | { atLeast: number };
  /** If true, the figure is printed but omitted from docs/benchmarks.md. */
  detail?: boolean;
  /** If true, the peer is an earlier build. docs/benchmarks.md lists only current figures, so it omits this figure. */
  isPeerEarlierBuild?: boolean;
}

export interface Benchmark {
  name: string;
  /** Describes what runs and how often, in one line without a final full stop. */
  method: string;
  /** If true, the benchmark installs packages from the registry, so `--short` skips it. */
  installsPackages?: boolean;
  /** Returns the name of a required program that is not installed, in which case the benchmark is skipped. */
  findMissing?(): string | undefined;
  run(): Promise<Figure[]>;
}

/** Describes a figure's goal, and whether the figure misses it. */
export function describeGoal({ ratio = Number.NaN, goal }: Figure): string {
  if (!goal) return "";
  const [bound, isMet] =
    "atMost" in goal ? [`≤ ${goal.atMost}`, ratio <= goal.atMost] : [`≥ ${goal.atLeast}`, ratio >= goal.atLeast];
  return isMet ? bound : `${bound}, **missed**`;
}

/** Throws unless the benchmark produced numeric figures. Their values are not checked against the goals. */
export function assertMeasured(figures: readonly Figure[]): void {
  if (figures.length === 0) throw new Error("It gave no figure.");
  const isNumber = (text: string) => /\d/.test(text) && !/NaN|Infinity|∞|undefined/.test(text);
  for (const { name, measured, peer = "0", ratio = 0 } of figures)
    if (!isNumber(measured) || !isNumber(peer) || !Number.isFinite(ratio))
      throw new Error(`"${name}" is no number: ${measured}, with the peer ${peer} and the ratio ${ratio}.`);
}

/** The middle value. If the number of values is even, the mean of the two middle values. */
export function median(values: readonly number[]): number {
  const sorted = [...values].sort((a, b) => a - b);
  const half = sorted.length >> 1;
  return sorted.length % 2 === 1 ? sorted[half]! : (sorted[half - 1]! + sorted[half]!) / 2;
}
