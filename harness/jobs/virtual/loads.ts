// The job submission patterns under which simulated faults are injected: the default one, a cold start and a burst.
// Replay files name any but the default.

import type { AlternativeWorkload } from "../../search/observed.ts";
import { waitUntil } from "../../service/clock.ts";
import { jobsOf } from "../../service/plan.ts";
import type { Service } from "../../service/virtual/service.ts";
import type { QueueInspector } from "../infer/stored-work.ts";
import { lacksEffect } from "../judge/guarantee.ts";
import { createsOwnJobs, type TrialTestbed } from "../trial/trial-testbed.ts";

/** The minimum length of the period in which faults are injected and may stay active. */
export const FAULT_WINDOW_MS = 60_000;
/** The interval between job submissions while a fault is active. */
const SUBMIT_INTERVAL_MS = 10_000;
/**
 * A burst has this many jobs per worker, to exceed the default pool size of 10 in pg, postgres.js, Knex and TypeORM.
 */
const BURST_JOBS_PER_WORKER = 12;
/**
 * Jobs are submitted to keep triggering a repeating fault. That stops after this many batches in which the targeted
 * command was not sent.
 */
const MAX_TRIES_TO_RETRIGGER_FAULT = 4;

const COLD_START_WORKLOAD_NAME = "quiet hour";
/**
 * The cold-start workload in replay files from earlier releases. Keep its grace period, because those files identify
 * commands by their position.
 */
export const LEGACY_COLD_START = { name: "cold", graceMs: 2_000 };

export const isColdStart = ({ loadName }: Service): boolean =>
  loadName === COLD_START_WORKLOAD_NAME || loadName === LEGACY_COLD_START.name;

/** Lists the additional workloads that apply to this program: a cold start after an idle hour, and a burst. */
export function listWorkloads(service: Service): AlternativeWorkload[] {
  const { plan, place } = service;
  const loads: AlternativeWorkload[] = [];
  // Skip the cold-start workload for a program that is never idle, because restarting its workers would interrupt a
  // job.
  if (!createsOwnJobs(service)) loads.push({ name: COLD_START_WORKLOAD_NAME, aimsAt: "new kinds" });
  const canBurst = plan.work.from === "requests" || plan.work.from === "bullmq";
  if (canBurst && place.scene.stage.postgres) loads.push({ name: "burst", aimsAt: "statements" });
  return loads;
}

export async function runWorkload(service: Service, testbed: TrialTestbed, stored: QueueInspector): Promise<void> {
  const { plan, clock, load, loadName } = service;
  const { traffic } = service.place.scene;
  if (isColdStart(service)) await coldRestart(service, testbed, stored);
  const startMs = clock.nowMs();
  // Extend the fault period for slow jobs, so that faults can also hit their last commands.
  const windowMs = Math.max(FAULT_WINDOW_MS, 2 * service.paceMs);
  const leftMs = () => startMs + windowMs - clock.nowMs();
  if (loadName === "burst") await load.add(BURST_JOBS_PER_WORKER * plan.workers, { isBurst: true });
  else await load.add(jobsOf(plan.work));
  await clock.sleep(createsOwnJobs(service) ? 2 * service.paceMs + 1_000 : 100);
  await retriggerFault(service, leftMs);
  await submitJobsDuringFaults(service, testbed, leftMs());
  // If the fault has not been injected yet, keep waiting, because it may target a command that the program sends only
  // on a timer.
  if (isColdStart(service)) await waitUntil(clock, () => traffic.struck.length > 0, leftMs() + 1_000);
}

/**
 * Restarts the workers after a simulated idle hour. Some commands are sent only at start-up, at the first request, or
 * after a key has expired.
 */
async function coldRestart(service: Service, testbed: TrialTestbed, stored: QueueInspector): Promise<void> {
  const { workers, place } = service;
  await testbed.restartWorkers(async () => {
    await stored.letAnHourPass([]);
    place.scene.traffic.forgetCommands();
    service.startedMs = service.clock.nowMs();
    for (const actor of workers) actor.hasReachedRedis = false;
  });
  await service.awaitStart();
  service.wasStartStruck = service.hasHadFaults;
}

/** Keeps submitting jobs, so that a fault that should hit the same command several times gets the chance to. */
async function retriggerFault({ plan, clock, load, paceMs, place }: Service, leftMs: () => number): Promise<void> {
  const { traffic } = place.scene;
  for (let idleOffers = 0; traffic.repeatsLeft > 0 && idleOffers < MAX_TRIES_TO_RETRIGGER_FAULT && leftMs() > 0;) {
    const before = traffic.repeatsLeft;
    if (load.canAdd()) await load.add(2 * plan.workers);
    await clock.sleep(Math.min(leftMs(), 1_000 + 2 * paceMs));
    idleOffers = traffic.repeatsLeft < before ? 0 : idleOffers + 1;
  }
}

export function isFaultActive({ place, clock }: Service): boolean {
  const { struck, struckAtMs } = place.scene.traffic;
  return struck.some(({ name, ms = 0 }, index) => name !== "worker-clock" && struckAtMs[index]! + ms > clock.nowMs());
}

async function submitJobsDuringFaults(service: Service, { ledger }: TrialTestbed, limitMs: number): Promise<void> {
  const { plan, clock, load } = service;
  let offeredMs = clock.nowMs();
  async function isOver(): Promise<boolean> {
    if (!isFaultActive(service)) return load.pending() === 0 && !ledger().some(lacksEffect);
    if (clock.nowMs() - offeredMs < SUBMIT_INTERVAL_MS || plan.work.from === "command") return false;
    offeredMs = clock.nowMs();
    await load.add(plan.workers);
    return false;
  }
  await waitUntil(clock, isOver, limitMs);
}
