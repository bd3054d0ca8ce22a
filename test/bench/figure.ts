/** One figure of a benchmark. Where it has a peer, both are measured in the same run. */
export interface Figure {
  /** What is measured, in words. */
  name: string;
  /** Value with its unit, such as `0.21 ms` or `23,100 /s`. */
  measured: string;
  /** The name of the peer, and its value. */
  peer?: string;
  /** measured / peer. For a speed-up, whose goal is `atLeast`, it is the ratio of the speeds. */
  ratio?: number;
  /** Of the ratio. An absolute goal would say more about the machine than about the code. */
  goal?: { atMost: number } | { atLeast: number };
  /** True: the figure is printed, but does not stand in docs/benchmarks.md. */
  detail?: boolean;
  /** True: the peer is an earlier build. docs/benchmarks.md has only current figures, so it omits this one. */
  isPeerEarlierBuild?: boolean;
}

export interface Benchmark {
  name: string;
  /** What runs, and how often. One line, without the last full stop. */
  method: string;
  /** True: it needs packages from the registry, so `--short` leaves it out. */
  installsPackages?: boolean;
  /** Names a program that it needs and this machine lacks. It is then skipped. */
  findMissing?(): string | undefined;
  run(): Promise<Figure[]>;
}

/** The goal of a figure, and whether it is missed. */
export function describeGoal({ ratio = Number.NaN, goal }: Figure): string {
  if (!goal) return "";
  const [bound, isMet] =
    "atMost" in goal ? [`≤ ${goal.atMost}`, ratio <= goal.atMost] : [`≥ ${goal.atLeast}`, ratio >= goal.atLeast];
  return isMet ? bound : `${bound}, **missed**`;
}

/** Throws unless the benchmark has measured something. How large a figure is does not matter here. */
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
