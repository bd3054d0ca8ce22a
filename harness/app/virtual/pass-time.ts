// Lets hours pass in a schedule. That costs nothing while the program sleeps, but a day of polling takes a minute. So such a program is paused.
import { duration } from "../../core/words.ts";
import { waitUntil } from "../../program/clock.ts";
import type { Service } from "../../program/virtual/service.ts";
import { TEST } from "../../simulation/scene/traffic.ts";
import { msToNs, nsToMs } from "../trial/testbed.ts";

/** After a tick and before the next, the program runs for this long. That outlasts the usual leases and retries. */
const AROUND_TICK_MS = 65_000;
/** Between two pauses it runs for at least this long, in addition to the time of its jobs. */
const MIN_AWAKE_MS = 5_000;
/** A stretch of time is played in full unless it would take more events than this. */
const MAX_EVENTS = { betweenTicks: 4_000, betweenPolls: 200 };
/** The minimum number of events from which to estimate their rate. */
const MIN_SAMPLE = 20;
/** A replay on real processes waits for no tick that is further away. */
const MAX_REAL_WAIT_MS = 600_000;

const IDLE_WAITS = {
  name: "idle-waits",
  message:
    "The program polls or keeps short timers, so it was paused during long waits, and its leases expired. Holdfast assumes that these pauses do not change its behaviour.",
  override: "--assume no-idle-waits",
};

/** Waits for work that may come at any time. Each pause is at most a quarter of the wait so far, so the time of the work is known that well. */
export async function awaitLateWork(
  service: Service,
  isDone: () => boolean,
  limitMs: number,
  mayPause?: () => boolean,
): Promise<void> {
  const { clock } = service;
  const sleep = (ms: number) => passStretch(service, ms, MIN_AWAKE_MS, MAX_EVENTS.betweenPolls, mayPause);
  await waitUntil({ ...clock, sleep }, isDone, limitMs);
}

/**
 * Waits until a moment at or before the next tick.
 * @param isIdle whether no work is outstanding
 * @param isOver ends the wait sooner
 */
export async function passUntil(
  service: Service,
  endNs: number,
  isIdle: () => boolean,
  isOver?: () => boolean,
): Promise<void> {
  const { clock, recorder } = service;
  const { scene } = service.place;
  const leftMs = () => Math.max(0, nsToMs(endNs - recorder.now()));
  if (!scene.stage.countEvents && !isOver && leftMs() > MAX_REAL_WAIT_MS)
    scene.giveUp(
      `Real processes would wait ${duration(msToNs(leftMs()))} for the next tick. Give the job a shorter period.`,
    );
  if (leftMs() > 5 * AROUND_TICK_MS) {
    await awaitLateWork(service, isOver ?? isIdle, leftMs() - AROUND_TICK_MS);
    if (!isOver) await passStretch(service, leftMs() - AROUND_TICK_MS, AROUND_TICK_MS, MAX_EVENTS.betweenTicks);
  }
  await (isOver ? waitUntil(clock, isOver, leftMs()) : clock.sleep(leftMs()));
}

async function passStretch(
  service: Service,
  ms: number,
  leastAwakeMs: number,
  maxEvents: number,
  mayPause = (): boolean => true,
): Promise<void> {
  const { plan, clock, effects } = service;
  const countEvents = () => service.place.scene.stage.countEvents?.() ?? 0;
  const isPausable = ms > AROUND_TICK_MS && plan.assume?.[IDLE_WAITS.name] !== false;
  const [startMs, startEvents] = [clock.nowMs(), countEvents()];
  const leftMs = () => startMs + ms - clock.nowMs();
  const wake = ms > MIN_AWAKE_MS ? effects.pausePolling() : undefined;
  for (let stepMs = leastAwakeMs + 2 * service.paceMs; leftMs() > 0.5; stepMs = clock.nowMs() - startMs) {
    const events = countEvents() - startEvents;
    const isCostly = events >= MIN_SAMPLE && (events * leftMs()) / (ms - leftMs()) > maxEvents;
    await (isPausable && isCostly && mayPause()
      ? pauseWorkers(service, leftMs())
      : clock.sleep(Math.min(stepMs, leftMs())));
    if (wake) await effects.caughtUp();
  }
  wake?.();
}

async function pauseWorkers({ plan, clock, workers, place: { scene } }: Service, ms: number): Promise<void> {
  const endMs = clock.nowMs() + ms;
  // Pause only between commands, or a pending command would time out.
  const isSilent = () => [...scene.traffic.uses.values()].every(({ activeMs }) => clock.nowMs() - activeMs > 2);
  await waitUntil({ ...clock, lookAfterMs: () => 3 }, isSilent, Math.min(ms, 100));
  const { assumptions } = scene.remarks;
  if (!plan.assume?.[IDLE_WAITS.name] && !assumptions.includes(IDLE_WAITS)) assumptions.push(IDLE_WAITS);
  scene.note(TEST, "life", `pauses all processes, and lets ${duration(msToNs(ms))} pass`);
  const resumes = workers.map((actor) => actor.pause());
  await clock.sleep(Math.max(0, endMs - clock.nowMs()));
  for (const resume of resumes) resume();
}
