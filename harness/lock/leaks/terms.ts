export const NO_LEAK = "no leak";

/** A pool or a cache may grow to this size. It allows for a bound of 1,000 that is trimmed only approximately. */
export const LARGEST_BOUND = 1_100;

/** The load for which the time until a limit is given, if the run has no rate of its own. */
export const DEFAULT_CALLS_PER_MINUTE = 1_200;
