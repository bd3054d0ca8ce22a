/** An unproven inference about the program. The report lists it if the opposite would change the verdict. */
export interface Guess {
  /** As `--assume` names it: `job-lock=lock:*`. */
  name: string;
  isAssumed: boolean;
  /** What the run took for true and why, as a sentence. */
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
