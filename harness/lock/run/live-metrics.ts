// The metrics that follow the journals as jobs run. The figures of a result change only when a round has been judged,
// so on a dashboard they would rise in steps, and up to a round after the fault that caused it.
import { Counter, Gauge, Histogram, Registry } from "@prometheus-io/client";
import type { LockPlan, PlannedArm } from "../../contracts/lock-plan.ts";
import { MAIN_BASELINE } from "../plan/plain-handler.ts";
import type { JournalListener } from "./live-figures.ts";

/** From 100 µs to 50 s. */
export const BUCKETS_S = [-4, -3, -2, -1, 0, 1].flatMap((power) =>
  [1, 2.5, 5].map((digit) => Number(`${digit}e${power}`)),
);

/** The locks, and the baseline that has the same handler. */
export const listShownArms = ({ arms }: LockPlan): PlannedArm[] =>
  arms.filter(({ name, role }) => role === "lock" || name === MAIN_BASELINE);

export class LiveMetrics implements JournalListener {
  readonly registry = new Registry();
  private readonly jobs = new Counter({
    name: "holdfast_live_jobs_total",
    help: "Jobs done, as they happen",
    labelNames: ["lock"],
    registers: [this.registry],
  });
  private readonly duplicates = new Counter({
    name: "holdfast_live_duplicates_total",
    help: "Jobs that ran twice, as they happen",
    labelNames: ["lock"],
    registers: [this.registry],
  });
  private readonly acquires = new Histogram({
    name: "holdfast_live_acquire_seconds",
    help: "Granted acquire calls, as they happen, including those during faults",
    labelNames: ["lock"],
    buckets: BUCKETS_S,
    registers: [this.registry],
  });
  private readonly injected = new Counter({
    name: "holdfast_faults_total",
    help: "Faults injected, including those that began and ended between two scrapes",
    labelNames: ["fault"],
    registers: [this.registry],
  });
  private readonly active = new Gauge({
    name: "holdfast_fault_active",
    help: "1 while the fault lasts",
    labelNames: ["fault"],
    registers: [this.registry],
  });
  private readonly faultNames = new Set<string>();
  private readonly arms: readonly string[];

  /** Every series starts at 0, because Prometheus's `increase` ignores the value with which a series appears. */
  constructor(plan: LockPlan) {
    const { rounds, load } = plan;
    // The journals of `--rate max` have only a sample of the cycles.
    const followed = load.kind === "max" ? [] : listShownArms(plan);
    this.arms = followed.map(({ name }) => name);
    for (const { name: lock, role } of followed) {
      this.jobs.inc({ lock }, 0);
      this.duplicates.inc({ lock }, 0);
      if (role === "lock") this.acquires.zero({ lock });
    }
    for (const { name } of rounds.flatMap(({ faults }) => faults)) this.faultNames.add(name);
    for (const fault of this.faultNames) this.injected.inc({ fault }, 0);
    this.onActiveFaults([]);
  }

  onJob(lock: string): void {
    if (this.arms.includes(lock)) this.jobs.inc({ lock });
  }

  onDuplicate(lock: string): void {
    if (this.arms.includes(lock)) this.duplicates.inc({ lock });
  }

  onAcquire(lock: string, tookMs: number): void {
    this.acquires.observe({ lock }, tookMs / 1_000);
  }

  onFault(fault: string): void {
    this.faultNames.add(fault);
    this.injected.inc({ fault });
  }

  onActiveFaults(active: readonly string[]): void {
    for (const fault of this.faultNames) this.active.set({ fault }, Number(active.includes(fault)));
  }
}
