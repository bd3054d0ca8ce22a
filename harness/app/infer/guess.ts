/** An unproven inference about the program. The report lists it if the opposite would change the verdict. */
export interface Guess {
  /** The guess's name in `--assume`, such as `job-lock=lock:*`. */
  name: string;
  isAssumed: boolean;
  /** A sentence for the report that says what was assumed, and why. */
  evidence: string;
}

/** The inferences about the program that users can override with `--assume`. Names that end in `=` are followed by a Redis key or key pattern. */
export const OVERRIDABLE_ASSUMPTION_NAMES = [
  "job-names",
  "job-lock=",
  "periodic-lock=",
  "idle-waits",
  "machine-stalls",
  "separate-trials",
  "restorable-state",
] as const;

/** The user's `--assume` overrides: for each inference's name, whether to treat it as true. */
export type UserAssumptions = Readonly<Record<string, boolean>> | undefined;
