/** When a search ends: after this much processor time, or after so many schedules. Its first, systematic part may run longer. */
export type Budget = { timeMs: number } | { schedules: number };

export interface SearchProgress {
  phase: "searching" | "measuring margins";
  /** Schedules that only shrink a defect or measure a margin do not count. */
  schedules: number;
  cpuMs: number;
  budget: Budget;
}
