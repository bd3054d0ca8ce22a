// Skips hours of virtual time. Simulating a day of polling takes a minute, so programs that poll are paused during long
// waits.
import { formatMilliseconds } from "../../core/words.ts";
import { waitUntil } from "../../service/clock.ts";
import type { Service } from "../../service/virtual/service.ts";
import { TEST } from "../../simulation/scene/traffic.ts";
import { nsToMs } from "../trial/trial-testbed.ts";

/**
 * Workers are paused to skip idle time, but run for this long before and after each cron run. That outlasts the usual
 * lock TTLs and retries.
 */
const NO_PAUSE_AROUND_CRON_RUN_MS = 65_000;
/**
 * When workers are paused to skip idle time, they run for at least this long between two pauses, plus the duration of
 * their jobs.
 */
const MIN_RUN_TIME_BETWEEN_PAUSES_MS = 5_000;
/** If simulating a wait would take more events than this, the workers are paused for it instead. */
const MAX_SIMULATED_EVENTS_PER_WAIT = { betweenTicks: 4_000, betweenPolls: 200 };
/**
 * The number of simulated events needed before estimating from their rate whether a long wait is too expensive to
 * simulate.
 */
const MIN_SAMPLE_SIZE = 20;
/** The longest time that a replay on real processes waits for a cron job to become due. */
const MAX_REAL_WAIT_MS = 600_000;

const PAUSES_ARE_HARMLESS_ASSUMPTION = {
  name: "idle-waits",
  message:
    "The program polls or runs frequent timers, so Holdfast paused it to skip long waits, and its leases expired meanwhile. Holdfast assumes that these pauses do not change its behaviour.",
  override: "--assume no-idle-waits",
};

/**
 * Skips virtual time until a late job finishes. Each skip is at most a quarter of the time waited so far, so the job's
 * reported delay is off by at most 25%.
 */
export async function fastForwardUntilJobsDone(
  service: Service,
  isDone: () => boolean,
  limitMs: number,
  mayPause?: () => boolean,
): Promise<void> {
  const { clock } = service;
  const sleep = (ms: number) =>
    fastForward(service, ms, MIN_RUN_TIME_BETWEEN_PAUSES_MS, MAX_SIMULATED_EVENTS_PER_WAIT.betweenPolls, mayPause);
  await waitUntil({ ...clock, sleep }, isDone, limitMs);
}

/**
 * Advances virtual time to `endNs`, which must not be after the next cron run.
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
      `Real processes would wait ${formatMilliseconds(leftMs())} for the next cron tick. Schedule the job more often for the test.`,
    );
  if (leftMs() > 5 * NO_PAUSE_AROUND_CRON_RUN_MS) {
    await fastForwardUntilJobsDone(service, isOver ?? isIdle, leftMs() - NO_PAUSE_AROUND_CRON_RUN_MS);
    if (!isOver)
      await fastForward(
        service,
        leftMs() - NO_PAUSE_AROUND_CRON_RUN_MS,
        NO_PAUSE_AROUND_CRON_RUN_MS,
        MAX_SIMULATED_EVENTS_PER_WAIT.betweenTicks,
      );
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
  const isPausable = ms > NO_PAUSE_AROUND_CRON_RUN_MS && plan.assume?.[PAUSES_ARE_HARMLESS_ASSUMPTION.name] !== false;
  const [startMs, startEvents] = [clock.nowMs(), countEvents()];
  const leftMs = () => startMs + ms - clock.nowMs();
  const wake = ms > MIN_RUN_TIME_BETWEEN_PAUSES_MS ? effects.pausePolling() : undefined;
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
  // Pause the workers only when no database command is in flight, because that command would time out during the pause.
  const isSilent = () => [...scene.traffic.uses.values()].every(({ activeMs }) => clock.nowMs() - activeMs > 2);
  await waitUntil({ ...clock, pollAfterMs: () => 3 }, isSilent, Math.min(ms, 100));
  const { assumptions } = scene.remarks;
  if (!plan.assume?.[PAUSES_ARE_HARMLESS_ASSUMPTION.name] && !assumptions.includes(PAUSES_ARE_HARMLESS_ASSUMPTION))
    assumptions.push(PAUSES_ARE_HARMLESS_ASSUMPTION);
  scene.note(TEST, "life", `pauses all processes, and lets ${formatMilliseconds(ms)} pass`);
  const resumes = workers.map((actor) => actor.pause());
  await clock.sleep(Math.max(0, endMs - clock.nowMs()));
  for (const resume of resumes) resume();
}
