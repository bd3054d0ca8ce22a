// The fault-free run of a cron job on a fake clock. It measures how early the workers must start, and then lets the job
// run twice in a row.

import { UsageError } from "../../core/errors.ts";
import { formatMilliseconds } from "../../core/words.ts";
import { capitalizeFirstWord } from "../../results/causes.ts";
import { explainFixedProcesses } from "../../service/fixed-clock.ts";
import { listRoles } from "../../service/plan.ts";
import { quotedLines } from "../../service/shell.ts";
import { formatTime } from "../../service/timetable.ts";
import { findCronClaimWrites } from "../infer/tick-profile.ts";
import { nsToMs } from "../trial/trial-testbed.ts";
import { listWorkerPids } from "./machine.ts";
import type { CronRunResult, TickRunner } from "./moved-ticks.ts";
import type { RealTestbed } from "./real-testbed.ts";
import { describeClockError, SHORTEN_CRON_PERIOD_HINT } from "./ticks.ts";

/** The minimum time to wait for a cron job's first side effect, before concluding that the job did not run. */
const FIRST_EFFECT_TIMEOUT_MS = 15_000;
/**
 * Workers are started 50% earlier than their measured start-up time requires, but this safety margin is capped at this
 * value.
 */
const MAX_STARTUP_MARGIN_MS = 6_000;

/**
 * Lets a cron job run without faults on the fake clock, to measure its timing and locking.
 * @throws UsageError if the job does not run when due
 */
export async function runCronBaseline(testbed: RealTestbed, ticks: TickRunner): Promise<void> {
  const { tickProfile } = ticks;
  const first = await calibrateStartupTime(testbed, ticks);
  tickProfile.claims = findCronClaimWrites(first.requests, first.tick.opensNs, first.effects[0]!);
  tickProfile.leadMs += Math.min(tickProfile.leadMs / 2, MAX_STARTUP_MARGIN_MS);
  let [before, last] = [first, await ticks.play()];
  // Require two consecutive scheduled runs, or a cron job that skips every other run would pass.
  while (last.effects.length > 0 && last.tick.wallMs - last.tick.gapMs !== before.tick.wallMs)
    [before, last] = [last, await ticks.play()];
  tickProfile.endMs = last.tick.wallMs;
  const [effect] = last.effects;
  if (!effect) {
    const hasTried = last.requests.some(({ atNs }) => atNs >= last.tick.opensNs);
    if (hasTried || testbed.servers.isPostgresUsed) return;
    throw missedCronRunError(testbed, ticks, last);
  }
  tickProfile.runMs = Math.max(tickProfile.runMs, measureCronRunMs(last));
  const again = findCronClaimWrites(last.requests, last.tick.opensNs, effect);
  tickProfile.claims = tickProfile.claims.filter(({ kind }) => again.some((claim) => claim.kind === kind));
}

const measureCronRunMs = ({ tick, effects }: CronRunResult): number =>
  Math.max(0, ...effects.map(({ atNs }) => nsToMs(atNs - tick.dueNs)));

/**
 * Starts the workers earlier and earlier before the cron job is due, until they are ready in time. Resolves with the
 * run that succeeded.
 */
async function calibrateStartupTime(testbed: RealTestbed, ticks: TickRunner): Promise<CronRunResult> {
  const { tickProfile } = ticks;
  for (;;) {
    const tick = await ticks.approach();
    const played = await ticks.finish(
      tick,
      Math.max(FIRST_EFFECT_TIMEOUT_MS, tickProfile.leadMs, testbed.plan.recoverWithinMs ?? 0),
    );
    const isSilent = played.effects.length === 0;
    if (isSilent) throwIfClockNotFakeable(testbed);
    tickProfile.runMs = measureCronRunMs(played);
    // A missing or late cron run may mean that the workers were still starting, or ran the job at start-up. Retry with
    // an earlier start.
    const mayBeStarting = isSilent || tickProfile.runMs > tickProfile.leadMs / 2 || hasUnstartedWorker(testbed, played);
    const counts = !mayBeStarting || !ticks.lengthenLead();
    ticks.close(tick, counts);
    if (counts && isSilent) throw missedCronRunError(testbed, ticks, played);
    if (counts) return played;
  }
}

/**
 * Whether one worker seems not to have started, while others of its type have. Its absence could hide a duplicate cron
 * run.
 */
function hasUnstartedWorker({ plan, servers }: RealTestbed, { effects }: CronRunResult): boolean {
  // There is no need to look for an unstarted worker if a duplicate was already seen, and no way to if connections
  // cannot be attributed to workers.
  if (effects.length > 1 || servers.connected.has(0) || servers.isPostgresUsed) return false;
  const isThere = (worker: number) => servers.connected.has(worker) || effects[0]?.worker === worker;
  return listRoles(plan).some(({ workers }) => workers.some(isThere) && !workers.every(isThere));
}

/**
 * Throws a UsageError if libfaketime cannot control the program's clock. Inspects the running processes, because the
 * command may be a wrapper script.
 */
function throwIfClockNotFakeable(testbed: RealTestbed): void {
  const reason = explainFixedProcesses(listWorkerPids(testbed));
  if (reason === undefined) return;
  throw new UsageError(`${describeClockError(reason)} ${capitalizeFirstWord(SHORTEN_CRON_PERIOD_HINT)}.`, {
    code: "IMPOSSIBLE",
  });
}

function missedCronRunError(
  { workers }: RealTestbed,
  { ticker, tickProfile }: TickRunner,
  { tick }: CronRunResult,
): UsageError {
  const lines = [
    `The cron job was due at ${formatTime(ticker.timetable, tick.wallMs)}, but no effect was seen. The workers had started ${formatMilliseconds(tickProfile.leadMs)} earlier, on a fake clock.`,
    "Check --due, its time zone and your --effect option. For a slow start-up, raise --start-within. For a slow job, raise --recover-within.",
    "If the scheduler keeps its last run in a file, as Celery beat does, remove that file.",
    `The fake clock does not affect interval timers such as setInterval, Go programs, static binaries or containers. For these, ${SHORTEN_CRON_PERIOD_HINT}.`,
    `Holdfast stopped the program.${quotedLines(workers.lastLines())}`,
  ];
  return new UsageError(lines.join("\n"), { code: "NO_EFFECTS" });
}
