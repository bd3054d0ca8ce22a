/**
 * `--short` is a smoke test that checks within seconds that a benchmark still runs. Its figures are too rough to be
 * meaningful.
 */
export const isShort = process.argv.includes("--short");

/** Selects a benchmark parameter's full value, or its reduced value for `--short`. */
export const sized = <Value>(full: Value, short: Value): Value => (isShort ? short : full);
