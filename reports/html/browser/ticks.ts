type Tick = [atMs: number, label: string];

/** The rounds of a chart, which lie end to end. */
export interface Rounds {
  lengthMs: number;
  numbers: readonly string[];
}

/** About `count` ticks for a time range. With `rounds`, time restarts at zero in each round. */
export function listAxisTicks(firstMs: number, lastMs: number, count: number, rounds: Rounds | undefined): Tick[] {
  const roundMs = rounds?.lengthMs;
  const roughMs = (lastMs - firstMs) / count;
  const decade = 10 ** Math.floor(Math.log10(roughMs));
  // Rounds are short, so they need finer steps to get any tick.
  const stepMs = decade * ((roundMs ? [1, 2, 3, 4, 5] : [1, 2, 5]).find((factor) => roughMs / decade <= factor) ?? 10);
  const label = (ms: number) =>
    lastMs - firstMs >= 1000 ? `${Number((ms / 1000).toPrecision(6))} s` : `${Number(ms.toPrecision(6))} ms`;
  const ticks: Tick[] = [];
  // Only the ticks in view are listed, because the highest zoom has tens of thousands of steps.
  if (!roundMs) {
    for (let n = Math.floor(firstMs / stepMs); n * stepMs < lastMs + stepMs / 1e6; n++)
      ticks.push([n * stepMs, label(n * stepMs)]);
    return ticks;
  }
  // Label only every nth round on the time axis if the rounds are too narrow for all labels to fit.
  const labelEvery = Math.ceil(roughMs / roundMs);
  for (let round = Math.floor(firstMs / roundMs); round * roundMs < lastMs; round++) {
    const startMs = round * roundMs;
    const endMs = Math.min(roundMs - stepMs * 0.7, lastMs - startMs);
    const first = Math.max(round % labelEvery ? 1 : 0, Math.floor((firstMs - startMs) / stepMs));
    for (let n = first; n === 0 || n * stepMs <= endMs; n++)
      ticks.push([startMs + n * stepMs, n ? label(n * stepMs) : `round ${rounds.numbers[round]}`]);
  }
  return ticks;
}
