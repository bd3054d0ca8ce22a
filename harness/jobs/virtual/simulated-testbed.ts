import { Redis } from "ioredis";
import { NO_MAINTENANCE_NOTICES } from "../../contracts/lock-adapter.ts";
import { waitUntil } from "../../service/clock.ts";
import { listRoles, listWorkers } from "../../service/plan.ts";
import type { Inventory } from "../../service/virtual/inventory.ts";
import type { Service } from "../../service/virtual/service.ts";
import type { Actor } from "../../simulation/scene/actor.ts";
import { TEST } from "../../simulation/scene/traffic.ts";
import type { JobIdFormat } from "../infer/job-names.ts";
import { inspectQueues, type QueueInspector } from "../infer/stored-work.ts";
import { extraTimeForLockExpiry } from "../infer/timeouts.ts";
import type { JobRecord } from "../judge/record.ts";
import { readJobs } from "../record/ledger.ts";
import type { ExpectedBehavior, TrialTestbed } from "../trial/trial-testbed.ts";
import { LEGACY_COLD_START } from "./loads.ts";

/**
 * The default deadline for a job in a simulation. Waiting costs little in virtual time, so this is longer than the
 * usual queue timeouts.
 */
export const NO_PROGRESS_TIMEOUT_MS = 300_000;
/** The host name for Holdfast's own Redis commands, which keeps them out of the timeline. */
const ADMIN_HOST = "holdfast-admin";

export interface Baseline {
  /**
   * The number of events recorded in the fault-free phase, which is the index at which the events of the fault phase
   * start.
   */
  events: number;
  units: readonly JobRecord[];
  names: JobIdFormat;
  inventory: Inventory;
}

export function openQueueInspector(service: Service): QueueInspector {
  let admin: Redis | undefined;
  return inspectQueues(async () => {
    admin ??= connectToRedis(service);
    return [admin];
  });
}

/** Opens a connection of Holdfast's own, which no fault hits. */
export function connectToRedis({ place }: Service): Redis {
  const { switchboard, stage } = place.scene;
  switchboard.services.set(ADMIN_HOST, (client) => stage.dialRedis(client, 0, 0));
  const options = { host: ADMIN_HOST, enableReadyCheck: false, disableClientInfo: true, ...NO_MAINTENANCE_NOTICES };
  return new Redis(options).on("error", () => {});
}

/** Stops these workers as a deployment does, and waits until they are gone. */
export async function stopWorkers(service: Service, numbers: readonly number[], why: string): Promise<void> {
  const { workers, clock, place, loadName } = service;
  const ending = numbers.map((worker) => workers[worker - 1]!);
  for (const actor of ending) {
    actor.restartNow();
    actor.restarts = false;
    if (!actor.isExpected) continue;
    place.scene.note(actor.name, "life", `gets SIGTERM, ${why}`);
    actor.terminate(loadName === LEGACY_COLD_START.name ? LEGACY_COLD_START.graceMs : actor.graceMs);
  }
  await waitUntil(clock, () => !ending.some(({ isExpected }) => isExpected));
}

export function startWorkers({ workers }: { workers: readonly Actor[] }): void {
  for (const actor of workers) {
    actor.restarts = true;
    actor.start();
  }
}

export function makeTestbed(
  service: Service,
  stored: QueueInspector,
  baseline: Baseline,
  passUntil?: TrialTestbed["passUntil"],
): TrialTestbed {
  const { plan, clock, recorder, activity, load } = service;
  const { scene } = service.place;
  const regularWorkers = listRoles(plan).flatMap((role) =>
    plan.http && role.workers.every((worker) => activity.workedNs(worker) > 0) ? role.workers : [],
  );

  const retireWorkers = (retired: readonly number[], silent: readonly number[]) =>
    stopWorkers(service, retired, `so that ${silent.map(service.nameWorker).join(" and ")} must do the work`);

  return {
    plan,
    // The expected timing is a getter, because it depends on the program's TTLs, and more of those become known as the
    // simulation runs.
    get expected(): ExpectedBehavior {
      // A dead worker's lock blocks all cron runs until it expires, so cron jobs are allowed longer lock TTLs than
      // other programs.
      const lease = extraTimeForLockExpiry(scene.traffic.ttlsMs, service.ticker && NO_PROGRESS_TIMEOUT_MS);
      const leaseMs = lease?.ms ?? 0;
      return {
        paceMs: service.paceMs,
        startupMs: 0,
        timeoutsMs: leaseMs,
        guessedTimeout: lease,
        unseen: { leaseMs: service.hasHadFaults ? leaseMs : 0, timeoutMs: NO_PROGRESS_TIMEOUT_MS },
        // Check recovery with only one job per worker, because this check is repeated in every simulated run.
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
      readJobs(plan, recorder.events.slice(baseline.events), { names: baseline.names, earlier: baseline.units }).units,
    catchUp: () => service.effects.caughtUp(),
    isRunning: ({ worker, incarnation }) => incarnation === recorder.incarnationOf(worker),
    async restartWorkers(meanwhile) {
      await stopWorkers(service, listWorkers(plan), "so that a new process can try");
      if (meanwhile) scene.note(TEST, "life", "lets an hour pass in Redis");
      await meanwhile?.();
      startWorkers(service);
    },
    // Test inactive workers in isolation only after a fault. Without one, an inactive worker simply got no job.
    get retireWorkers() {
      return service.hasHadFaults ? retireWorkers : undefined;
    },
    show() {},
  };
}
