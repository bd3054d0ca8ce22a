import { Redis } from "ioredis";
import { waitUntil } from "../../program/clock.ts";
import { listRoles, listWorkers } from "../../program/plan.ts";
import type { Inventory } from "../../program/virtual/inventory.ts";
import type { Service } from "../../program/virtual/service.ts";
import { TEST } from "../../simulation/scene/traffic.ts";
import type { JobNames } from "../infer/job-names.ts";
import { type StoredWork, storedWork } from "../infer/stored-work.ts";
import { guessLease } from "../infer/timeouts.ts";
import type { Unit } from "../judge/record.ts";
import { readLedger } from "../record/ledger.ts";
import { type Expectations, RESTART_GRACE_MS, type Testbed } from "../trial/testbed.ts";

/** How long a job may wait without `--recover-within`. An idle program costs little in virtual time, so this outlasts the usual timeouts. */
export const PATIENCE_MS = 300_000;
/** The run looks into Redis by this name, so that its commands stay out of the timeline. */
const ADMIN_HOST = "holdfast-admin";

/** What the first part of a schedule has shown. */
export interface Baseline {
  /** The number of its events. */
  events: number;
  units: readonly Unit[];
  names: JobNames;
  inventory: Inventory;
}

export function openStoredWork({ place }: Service): StoredWork {
  const { switchboard, stage } = place.scene;
  switchboard.services.set(ADMIN_HOST, (client) => stage.dialRedis(client, 0, 0));
  let admin: Redis | undefined;
  return storedWork(async () => {
    admin ??= new Redis({ host: ADMIN_HOST, enableReadyCheck: false, disableClientInfo: true }).on("error", () => {});
    return [admin];
  });
}

/** The testbed of a schedule, after its baseline. */
export function makeTestbed(
  service: Service,
  stored: StoredWork,
  baseline: Baseline,
  passUntil?: Testbed["passUntil"],
): Testbed {
  const { plan, clock, recorder, activity, load, workers } = service;
  const { scene } = service.place;
  const regularWorkers = listRoles(plan).flatMap((role) =>
    plan.http && role.workers.every((worker) => activity.workedNs(worker) > 0) ? role.workers : [],
  );

  /** Ends these workers, and waits until they are gone. */
  async function endWorkers(numbers: readonly number[], why: string, graceMs?: number): Promise<void> {
    const ending = numbers.map((worker) => workers[worker - 1]!);
    for (const actor of ending) {
      actor.restartNow();
      actor.restarts = false;
      if (!actor.isExpected) continue;
      scene.note(actor.name, "life", `is told to end, ${why}`);
      actor.terminate(graceMs ?? actor.graceMs);
    }
    await waitUntil(clock, () => !ending.some(({ isExpected }) => isExpected));
  }

  const retireWorkers = (retired: readonly number[], silent: readonly number[]) =>
    endWorkers(retired, `so that ${silent.map(service.nameWorker).join(" and ")} must do the work`);

  return {
    plan,
    // The TTLs of the program come to light one by one.
    get expected(): Expectations {
      // Ticks are missed until a dead holder's lease ends. So their time to recover counts leases as long as a queued job may wait.
      const lease = guessLease(scene.traffic.ttlsMs, service.ticker && PATIENCE_MS);
      const leaseMs = lease?.ms ?? 0;
      return {
        paceMs: service.paceMs,
        startupMs: 0,
        timeoutsMs: leaseMs,
        guessedTimeout: lease,
        unseen: { leaseMs: service.hasHadFaults ? leaseMs : 0, timeoutMs: PATIENCE_MS },
        // Each job costs time in every schedule.
        probeJobs: { first: plan.workers, confirming: 0 },
        locks: "none",
        queue: "polled",
        regularWorkers,
        periodicLocks: [],
        reusesNames: false,
      };
    },
    clock,
    recorder,
    activity,
    load,
    ticker: service.ticker,
    passUntil,
    stored,
    ledger: () =>
      readLedger(plan, recorder.events.slice(baseline.events), { names: baseline.names, earlier: baseline.units })
        .units,
    catchUp: () => service.effects.caughtUp(),
    isRunning: ({ worker, incarnation }) => incarnation === recorder.incarnationOf(worker),
    async restartWorkers(meanwhile) {
      await endWorkers(listWorkers(plan), "so that a new process can try", RESTART_GRACE_MS);
      if (meanwhile) scene.note(TEST, "life", "lets an hour pass in Redis");
      await meanwhile?.();
      for (const actor of workers) {
        actor.restarts = true;
        actor.start();
      }
    },
    // Without a fault, a silent worker has only had no job.
    get retireWorkers() {
      return service.hasHadFaults ? retireWorkers : undefined;
    },
    show() {},
  };
}
