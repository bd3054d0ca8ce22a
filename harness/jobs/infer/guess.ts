/**
 * Something that Holdfast inferred about the program but cannot prove, such as "this key is a lock". The report lists
 * it if the verdict depends on it.
 */
export interface Guess {
  /** The guess's name in `--assume`, such as `job-lock=lock:*`. */
  name: string;
  isAssumed: boolean;
  /** A sentence for the report that says what was assumed, and why. */
  evidence: string;
}

/**
 * The inferences about the program that users can override with `--assume`. Names that end in `=` are followed by a
 * Redis key or key pattern.
 */
export const OVERRIDABLE_ASSUMPTION_NAMES = [
  "job-names",
  "job-lock=",
  "periodic-lock=",
  "idle-waits",
  "machine-stalls",
  "separate-trials",
  "restorable-state",
  "effects",
] as const;

/** The user's `--assume` overrides: for each inference's name, whether to treat it as true. */
export type UserAssumptions = Readonly<Record<string, boolean>> | undefined;
