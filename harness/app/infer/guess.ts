/** An unproven inference about the program. The report lists it if the opposite would change the verdict. */
export interface Guess {
  /** The guess's name in `--assume`, such as `job-lock=lock:*`. */
  name: string;
  isAssumed: boolean;
  /** A sentence for the report that says what was assumed, and why. */
  evidence: string;
}

/** The guesses that `--assume` overrides. Those that end in `=` take a key, or its pattern. */
export const GUESS_NAMES = [
  "job-names",
  "job-lock=",
  "periodic-lock=",
  "idle-waits",
  "machine-stalls",
  "separate-trials",
  "restorable-state",
] as const;

/** What the user has stated with `--assume`, by the name of the guess. */
export type UserAssumptions = Readonly<Record<string, boolean>> | undefined;
