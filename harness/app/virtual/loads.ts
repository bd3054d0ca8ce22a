// The work during which the search injects its faults. A schedule names its load, unless it is the usual one.

import { waitUntil } from "../../program/clock.ts";
import { jobsOf } from "../../program/plan.ts";
import type { Service } from "../../program/virtual/service.ts";
import type { LoadOffer } from "../../search/observed.ts";
import type { StoredWork } from "../infer/stored-work.ts";
import { isUndone } from "../judge/guarantee.ts";
import { findsOwnWork, type Testbed } from "../trial/testbed.ts";

/** Faults may last for this long, and be injected for at least as long. */
export const WINDOW_MS = 60_000;
/** Work comes this often while a fault lasts. */
const OFFER_EVERY_MS = 10_000;
/** The default pools of pg, postgres.js, Knex and TypeORM have 10 connections. */
const BURST_FOR_EACH_WORKER = 12;
/** A repeating fault stops after this many job submissions in which its command was not sent. */
const MAX_IDLE_OFFERS = 4;

const QUIET_HOUR = "quiet hour";
/** Stored counterexamples use this older load. Its grace period must stay, because they identify commands by count. */
export const OLDER_QUIET_HOUR = { name: "cold", graceMs: 2_000 };

export const hasQuietHour = ({ loadName }: Service): boolean =>
  loadName === QUIET_HOUR || loadName === OLDER_QUIET_HOUR.name;

/** The other loads that suit this program. */
export function listLoads(service: Service): LoadOffer[] {
  const { plan, place } = service;
  const loads: LoadOffer[] = [];
  // The quiet hour restarts the workers, which would interrupt a program that is never idle.
  if (!findsOwnWork(service)) loads.push({ name: QUIET_HOUR, aimsAt: "new kinds" });
  const canBurst = plan.work.from === "requests" || plan.work.from === "bullmq";
  if (canBurst && place.scene.stage.postgres) loads.push({ name: "burst", aimsAt: "statements" });
  return loads;
}

export async function offerLoad(service: Service, testbed: Testbed, stored: StoredWork): Promise<void> {
  const { plan, clock, load, loadName } = service;
  const { traffic } = service.place.scene;
  if (hasQuietHour(service)) await startCold(service, testbed, stored);
  const startMs = clock.nowMs();
  // Faults must also meet the last commands of a slow job.
  const windowMs = Math.max(WINDOW_MS, 2 * service.paceMs);
  const leftMs = () => startMs + windowMs - clock.nowMs();
  if (loadName === "burst") await load.add(BURST_FOR_EACH_WORKER * plan.workers, { isBurst: true });
  else await load.add(jobsOf(plan.work));
  await clock.sleep(findsOwnWork(service) ? 2 * service.paceMs + 1_000 : 100);
  await feedRepeats(service, leftMs);
  await workWhileFaultsLast(service, testbed, leftMs());
  // Keep waiting, in case the fault targets a command that only a timer sends.
  if (hasQuietHour(service)) await waitUntil(clock, () => traffic.struck.length > 0, leftMs() + 1_000);
}

/** New processes after a quiet hour: some commands are sent only at a start, at the first request, or when a key has expired. */
async function startCold(service: Service, testbed: Testbed, stored: StoredWork): Promise<void> {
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

/** Submits jobs while a repeating fault has repetitions left, and its command is still being sent. */
async function feedRepeats({ plan, clock, load, paceMs, place }: Service, leftMs: () => number): Promise<void> {
  const { traffic } = place.scene;
  for (let idleOffers = 0; traffic.repeatsLeft > 0 && idleOffers < MAX_IDLE_OFFERS && leftMs() > 0; ) {
    const before = traffic.repeatsLeft;
    if (load.canAdd()) await load.add(2 * plan.workers);
    await clock.sleep(Math.min(leftMs(), 1_000 + 2 * paceMs));
    idleOffers = traffic.repeatsLeft < before ? 0 : idleOffers + 1;
  }
}

export function isFaultOn({ place, clock }: Service): boolean {
  const { struck, struckAtMs } = place.scene.traffic;
  return struck.some(({ name, ms = 0 }, index) => name !== "worker-clock" && struckAtMs[index]! + ms > clock.nowMs());
}

async function workWhileFaultsLast(service: Service, { ledger }: Testbed, limitMs: number): Promise<void> {
  const { plan, clock, load } = service;
  let offeredMs = clock.nowMs();
  async function isOver(): Promise<boolean> {
    if (!isFaultOn(service)) return load.pending() === 0 && !ledger().some(isUndone);
    if (clock.nowMs() - offeredMs < OFFER_EVERY_MS || plan.work.from === "command") return false;
    offeredMs = clock.nowMs();
    await load.add(plan.workers);
    return false;
  }
  await waitUntil(clock, isOver, limitMs);
}
