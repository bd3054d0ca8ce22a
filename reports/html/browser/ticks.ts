type Tick = [atMs: number, label: string];

/** About `count` ticks for a time range. With `roundMs`, time restarts at zero in each round. */
export function listAxisTicks(firstMs: number, lastMs: number, count: number, roundMs: number | undefined): Tick[] {
  const roughMs = (lastMs - firstMs) / count;
  const decade = 10 ** Math.floor(Math.log10(roughMs));
  // Rounds are short, so they need finer steps to get any tick.
  const stepMs = decade * ((roundMs ? [1, 2, 3, 4, 5] : [1, 2, 5]).find((factor) => roughMs / decade <= factor) ?? 10);
  const label = (ms: number) =>
    lastMs - firstMs >= 1000 ? `${Number((ms / 1000).toPrecision(6))} s` : `${Number(ms.toPrecision(6))} ms`;
  const ticks: Tick[] = [];
  if (!roundMs) {
    for (let n = 0; n * stepMs < lastMs + stepMs / 1e6; n++) ticks.push([n * stepMs, label(n * stepMs)]);
    return ticks;
  }
  // Label only every nth round on the time axis if the rounds are too narrow for all labels to fit.
  const labelEvery = Math.ceil(roughMs / roundMs);
  for (let round = Math.floor(firstMs / roundMs); round * roundMs < lastMs; round++) {
    for (let n = round % labelEvery ? 1 : 0; n === 0 || n * stepMs < roundMs - stepMs * 0.7; n++)
      ticks.push([round * roundMs + n * stepMs, n ? label(n * stepMs) : `round ${round + 1}`]);
  }
  return ticks;
}
