/** One figure of a benchmark. Where it has a peer, both are measured in the same run. */
export interface Figure {
  /** What is measured, in words. */
  name: string;
  /** Value with its unit, such as `0.21 ms` or `23,100 /s`. */
  measured: string;
  /** The name of the peer, and its value. */
  peer?: string;
  /** measured / peer, or the measured value itself if the goal is absolute. */
  value: number;
  goal: { atMost: number } | { atLeast: number };
  /** Unit of `value`: `x` for a ratio, `ms`, ... */
  unit: string;
  /** measured / peer, if the goal is absolute and there is a peer. */
  ratio?: number;
  /** True: the figure is printed, but stands in docs/benchmarks.md only when it misses its goal. */
  detail?: boolean;
}

export interface Benchmark {
  name: string;
  /** What runs, and how often. One line, without the last full stop. */
  method: string;
  run(): Promise<Figure[]>;
}

export function isMet({ value, goal }: Figure): boolean {
  return "atMost" in goal ? value <= goal.atMost : value >= goal.atLeast;
}

/** The middle value. If the number of values is even, the mean of the two middle values. */
export function median(values: readonly number[]): number {
  const sorted = [...values].sort((a, b) => a - b);
  const half = sorted.length >> 1;
  return sorted.length % 2 === 1 ? sorted[half]! : (sorted[half - 1]! + sorted[half]!) / 2;
}
