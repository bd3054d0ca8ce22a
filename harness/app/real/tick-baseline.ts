// The baseline of a run that moves its clocks. It finds out how early the workers must start, and then plays two ticks in a row.
import { UsageError } from "../../core/errors.ts";
import { duration } from "../../core/words.ts";
import { explainFixedProcesses } from "../../program/fixed-clock.ts";
import { listRoles } from "../../program/plan.ts";
import { quotedLines } from "../../program/shell.ts";
import { formatTime } from "../../program/timetable.ts";
import { capital } from "../../results/causes.ts";
import { findTickClaims } from "../infer/tick-profile.ts";
import { nsToMs } from "../trial/testbed.ts";
import type { MovedTicks, PlayedTick } from "./moved-ticks.ts";
import type { RealTestbed } from "./testbed.ts";
import { describeFixedClock, SHORT_TICKS_REMEDY } from "./ticks.ts";

/** The first ticks wait at least this long for their effect. */
const FIRST_EFFECT_MS = 15_000;
/** The measured start-up lead time gets a safety margin of 50%, up to this limit. */
const LEAD_MARGIN_MS = 6_000;

/** @throws UsageError if the program does not follow the moved clock */
export async function playBaselineTicks(testbed: RealTestbed, ticks: MovedTicks): Promise<void> {
  const { tickProfile } = ticks;
  const first = await findLead(testbed, ticks);
  tickProfile.claims = findTickClaims(first.requests, first.tick.opensNs, first.effects[0]!);
  tickProfile.leadMs += Math.min(tickProfile.leadMs / 2, LEAD_MARGIN_MS);
  let [before, last] = [first, await ticks.play()];
  // Require two consecutive ticks, or a job that runs only on every second tick would pass.
  while (last.effects.length > 0 && last.tick.wallMs - last.tick.gapMs !== before.tick.wallMs)
    [before, last] = [last, await ticks.play()];
  tickProfile.endMs = last.tick.wallMs;
  const [effect] = last.effects;
  if (!effect) {
    const hasTried = last.requests.some(({ atNs }) => atNs >= last.tick.opensNs);
    if (hasTried || testbed.servers.isPostgresUsed) return;
    throw describeSilence(testbed, ticks, last);
  }
  tickProfile.runMs = Math.max(tickProfile.runMs, measureRunMs(last));
  const again = findTickClaims(last.requests, last.tick.opensNs, effect);
  tickProfile.claims = tickProfile.claims.filter(({ kind }) => again.some((claim) => claim.kind === kind));
}

const measureRunMs = ({ tick, effects }: PlayedTick): number =>
  Math.max(0, ...effects.map(({ atNs }) => nsToMs(atNs - tick.dueNs)));

/** Plays ticks with longer and longer leads, and resolves with the first that counts. */
async function findLead(testbed: RealTestbed, ticks: MovedTicks): Promise<PlayedTick> {
  const { tickProfile } = ticks;
  for (;;) {
    const tick = await ticks.approach();
    const played = await ticks.finish(
      tick,
      Math.max(FIRST_EFFECT_MS, tickProfile.leadMs, testbed.plan.recoverWithinMs ?? 0),
    );
    const isSilent = played.effects.length === 0;
    if (isSilent) refuseFixedClock(ticks);
    tickProfile.runMs = measureRunMs(played);
    // A late effect may be a run at start-up. A longer lead time moves such a run before the tick.
    const mayBeStarting = isSilent || tickProfile.runMs > tickProfile.leadMs / 2 || hasUnstartedWorker(testbed, played);
    const counts = !mayBeStarting || !ticks.lengthenLead();
    ticks.close(tick, counts);
    if (counts && isSilent) throw describeSilence(testbed, ticks, played);
    if (counts) return played;
  }
}

/** Whether a worker may not have started yet, unlike others of its role. Its absence could hide a duplicate. */
function hasUnstartedWorker({ plan, servers }: RealTestbed, { effects }: PlayedTick): boolean {
  // The run does not know which workers are behind these connections.
  if (effects.length > 1 || servers.connected.has(0) || servers.isPostgresUsed) return false;
  const isThere = (worker: number) => servers.connected.has(worker) || effects[0]?.worker === worker;
  return listRoles(plan).some(({ workers }) => workers.some(isThere) && !workers.every(isThere));
}

/** Refuses a program whose clock cannot be moved. It checks the running processes, because the command may be a wrapper script. */
function refuseFixedClock(ticks: MovedTicks): void {
  const reason = explainFixedProcesses(ticks.listProcesses());
  if (reason === undefined) return;
  throw new UsageError(`${describeFixedClock(reason)} ${capital(SHORT_TICKS_REMEDY)}.`, { code: "IMPOSSIBLE" });
}

function describeSilence(
  { workers }: RealTestbed,
  { ticker, tickProfile }: MovedTicks,
  { tick }: PlayedTick,
): UsageError {
  const lines = [
    `Work was due at ${formatTime(ticker.timetable, tick.wallMs)}, and no effect came. The workers had started ${duration(tickProfile.leadMs * 1e6)} before, with moved clocks.`,
    "Check --due, its zone and the effect. If the start takes longer: --start-within. If the job does: --recover-within.",
    "If the scheduler keeps its last run in a file, as Celery beat does, remove that file.",
    `A timer that counts from the start, such as setInterval, does not follow a moved clock. Nor does Go, a static binary or a container. For these, ${SHORT_TICKS_REMEDY}.`,
    `The program was ended.${quotedLines(workers.lastLines())}`,
  ];
  return new UsageError(lines.join("\n"), { code: "NO_EFFECTS" });
}
