// Skips hours of virtual time. Simulating a day of polling takes a minute, so programs that poll are paused during long waits.
import { duration } from "../../core/words.ts";
import { waitUntil } from "../../program/clock.ts";
import type { Service } from "../../program/virtual/service.ts";
import { TEST } from "../../simulation/scene/traffic.ts";
import { msToNs, nsToMs } from "../trial/testbed.ts";

/** How long the program runs unpaused before and after each tick. That outlasts the usual leases and retries. */
const TICK_MARGIN_MS = 65_000;
/** The minimum time for which the program runs between two pauses, in addition to the duration of its jobs. */
const MIN_UNPAUSED_MS = 5_000;
/** If simulating a wait would take more events than this, the workers are paused for it instead. */
const MAX_EVENTS = { betweenTicks: 4_000, betweenPolls: 200 };
/** The minimum number of simulated events from which their rate is estimated. */
const MIN_SAMPLE_SIZE = 20;
/** The longest time that a replay on real processes waits for a tick. */
const MAX_REAL_WAIT_MS = 600_000;

const IDLE_ASSUMPTION = {
  name: "idle-waits",
  message:
    "The program polls or keeps short timers, so it was paused during long waits, and its leases expired. Holdfast assumes that these pauses do not change its behaviour.",
  override: "--assume no-idle-waits",
};

/** Waits for a late job. The workers are paused for at most a quarter of the time waited so far, which bounds the error in the job's measured delay. */
export async function awaitLateWork(
  service: Service,
  isDone: () => boolean,
  limitMs: number,
  mayPause?: () => boolean,
): Promise<void> {
  const { clock } = service;
  const sleep = (ms: number) => fastForward(service, ms, MIN_UNPAUSED_MS, MAX_EVENTS.betweenPolls, mayPause);
  await waitUntil({ ...clock, sleep }, isDone, limitMs);
}

/**
 * Waits until a moment at or before the next tick.
 * @param isIdle whether no work is outstanding
 * @param isOver ends the wait sooner
 */
export async function fastForwardUntil(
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
  if (leftMs() > 5 * TICK_MARGIN_MS) {
    await awaitLateWork(service, isOver ?? isIdle, leftMs() - TICK_MARGIN_MS);
    if (!isOver) await fastForward(service, leftMs() - TICK_MARGIN_MS, TICK_MARGIN_MS, MAX_EVENTS.betweenTicks);
  }
  await (isOver ? waitUntil(clock, isOver, leftMs()) : clock.sleep(leftMs()));
}

async function fastForward(
  service: Service,
  ms: number,
  leastAwakeMs: number,
  maxEvents: number,
  mayPause = (): boolean => true,
): Promise<void> {
  const { plan, clock, effects } = service;
  const countEvents = () => service.place.scene.stage.countEvents?.() ?? 0;
  const isPausable = ms > TICK_MARGIN_MS && plan.assume?.[IDLE_ASSUMPTION.name] !== false;
  const [startMs, startEvents] = [clock.nowMs(), countEvents()];
  const leftMs = () => startMs + ms - clock.nowMs();
  const wake = ms > MIN_UNPAUSED_MS ? effects.pausePolling() : undefined;
  for (let stepMs = leastAwakeMs + 2 * service.paceMs; leftMs() > 0.5; stepMs = clock.nowMs() - startMs) {
    const events = countEvents() - startEvents;
    const isCostly = events >= MIN_SAMPLE_SIZE && (events * leftMs()) / (ms - leftMs()) > maxEvents;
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
  if (!plan.assume?.[IDLE_ASSUMPTION.name] && !assumptions.includes(IDLE_ASSUMPTION)) assumptions.push(IDLE_ASSUMPTION);
  scene.note(TEST, "life", `pauses all processes, and lets ${duration(msToNs(ms))} pass`);
  const resumes = workers.map((actor) => actor.pause());
  await clock.sleep(Math.max(0, endMs - clock.nowMs()));
  for (const resume of resumes) resume();
}
