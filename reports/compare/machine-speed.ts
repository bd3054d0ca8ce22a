// Corrects a timing of the base for the speed of the head's machine.

/**
 * Predicts a time of the base's lock on the head's machine, in two ways. What a lock needs beyond its PINGs either
 * scales with the machine (round trips) or is fixed (sleeps), and one run cannot tell which.
 */
export const predictOnHeadMachineMs = (
  ms: number,
  basePingMs: number,
  headPingMs: number,
): [scaled: number, fixed: number] => [
  (ms * headPingMs) / basePingMs,
  ms < basePingMs ? ms : ms - basePingMs + headPingMs,
];

/** The predicted value that is nearest to the head's. The remaining difference is what the machine cannot explain. */
export const nearestPrediction = (head: number, predictions: readonly number[]): number =>
  Math.min(Math.max(head, Math.min(...predictions)), Math.max(...predictions));
