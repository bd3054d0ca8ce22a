// The baseline for a cron job on a fake clock. It measures how long before a tick the workers must start, and then runs two consecutive ticks.

import { UsageError } from "../../core/errors.ts";
import { duration } from "../../core/words.ts";
import { explainFixedProcesses } from "../../program/fixed-clock.ts";
import { listRoles } from "../../program/plan.ts";
import { quotedLines } from "../../program/shell.ts";
import { formatTime } from "../../program/timetable.ts";
import { capital } from "../../results/causes.ts";
import { findTickClaims } from "../infer/tick-profile.ts";
import { nsToMs } from "../trial/testbed.ts";
import { listWorkerPids } from "./machine.ts";
import type { TickResult, TickRunner } from "./moved-ticks.ts";
import type { RealTestbed } from "./testbed.ts";
import { describeClockError, SHORT_PERIOD_HINT } from "./ticks.ts";

/** The minimum time that the baseline waits for a cron job's first effect. */
const FIRST_EFFECT_TIMEOUT_MS = 15_000;
/** The workers' measured start-up time gets a safety margin of 50%, up to this limit. */
const MAX_STARTUP_MARGIN_MS = 6_000;

/** @throws UsageError if the program ignores the fake clock */
export async function playBaselineTicks(testbed: RealTestbed, ticks: TickRunner): Promise<void> {
  const { tickProfile } = ticks;
  const first = await calibrateStartupTime(testbed, ticks);
  tickProfile.claims = findTickClaims(first.requests, first.tick.opensNs, first.effects[0]!);
  tickProfile.leadMs += Math.min(tickProfile.leadMs / 2, MAX_STARTUP_MARGIN_MS);
  let [before, last] = [first, await ticks.play()];
  // Require two consecutive ticks, or a job that runs only on every second tick would pass.
  while (last.effects.length > 0 && last.tick.wallMs - last.tick.gapMs !== before.tick.wallMs)
    [before, last] = [last, await ticks.play()];
  tickProfile.endMs = last.tick.wallMs;
  const [effect] = last.effects;
  if (!effect) {
    const hasTried = last.requests.some(({ atNs }) => atNs >= last.tick.opensNs);
    if (hasTried || testbed.servers.isPostgresUsed) return;
    throw missedTickError(testbed, ticks, last);
  }
  tickProfile.runMs = Math.max(tickProfile.runMs, measureRunMs(last));
  const again = findTickClaims(last.requests, last.tick.opensNs, effect);
  tickProfile.claims = tickProfile.claims.filter(({ kind }) => again.some((claim) => claim.kind === kind));
}

const measureRunMs = ({ tick, effects }: TickResult): number =>
  Math.max(0, ...effects.map(({ atNs }) => nsToMs(atNs - tick.dueNs)));

/** Starts the workers earlier and earlier before a tick, until they are ready in time. Resolves with that tick. */
async function calibrateStartupTime(testbed: RealTestbed, ticks: TickRunner): Promise<TickResult> {
  const { tickProfile } = ticks;
  for (;;) {
    const tick = await ticks.approach();
    const played = await ticks.finish(
      tick,
      Math.max(FIRST_EFFECT_TIMEOUT_MS, tickProfile.leadMs, testbed.plan.recoverWithinMs ?? 0),
    );
    const isSilent = played.effects.length === 0;
    if (isSilent) throwIfClockNotFakeable(testbed);
    tickProfile.runMs = measureRunMs(played);
    // A missing or late effect may mean that the workers were still starting, or ran the job at start-up. Retry with an earlier start.
    const mayBeStarting = isSilent || tickProfile.runMs > tickProfile.leadMs / 2 || hasUnstartedWorker(testbed, played);
    const counts = !mayBeStarting || !ticks.lengthenLead();
    ticks.close(tick, counts);
    if (counts && isSilent) throw missedTickError(testbed, ticks, played);
    if (counts) return played;
  }
}

/** Whether a worker may not have started yet, unlike others of its role. Its absence could hide a duplicate. */
function hasUnstartedWorker({ plan, servers }: RealTestbed, { effects }: TickResult): boolean {
  // Skip the check if a duplicate was already seen, or if connections cannot be attributed to workers.
  if (effects.length > 1 || servers.connected.has(0) || servers.isPostgresUsed) return false;
  const isThere = (worker: number) => servers.connected.has(worker) || effects[0]?.worker === worker;
  return listRoles(plan).some(({ workers }) => workers.some(isThere) && !workers.every(isThere));
}

/** Refuses a program whose clock cannot be moved. It checks the running processes, because the command may be a wrapper script. */
function throwIfClockNotFakeable(testbed: RealTestbed): void {
  const reason = explainFixedProcesses(listWorkerPids(testbed));
  if (reason === undefined) return;
  throw new UsageError(`${describeClockError(reason)} ${capital(SHORT_PERIOD_HINT)}.`, { code: "IMPOSSIBLE" });
}

function missedTickError(
  { workers }: RealTestbed,
  { ticker, tickProfile }: TickRunner,
  { tick }: TickResult,
): UsageError {
  const lines = [
    `Work was due at ${formatTime(ticker.timetable, tick.wallMs)}, and no effect came. The workers had started ${duration(tickProfile.leadMs * 1e6)} before, with moved clocks.`,
    "Check --due, its zone and the effect. If the start takes longer: --start-within. If the job does: --recover-within.",
    "If the scheduler keeps its last run in a file, as Celery beat does, remove that file.",
    `A timer that counts from the start, such as setInterval, does not follow a moved clock. Nor does Go, a static binary or a container. For these, ${SHORT_PERIOD_HINT}.`,
    `The program was ended.${quotedLines(workers.lastLines())}`,
  ];
  return new UsageError(lines.join("\n"), { code: "NO_EFFECTS" });
}
