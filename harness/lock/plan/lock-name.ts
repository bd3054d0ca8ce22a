/**
 * The name that a lock gets for a key of a scenario. Real names are long, have colons, and differ only at their end.
 * A lock that cuts names short, or splits them at a colon, would pass with `k1` and `k2`.
 */
export const lockName = (key: string): string => `billing:eu-west:customer:1000427:invoice:${key}`;
