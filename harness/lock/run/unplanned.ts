// Records what happens to a real round without being planned: the whole run stands still, or the user's Redis restarts.

import type { ArmRound } from "../../contracts/check.ts";
import { ownCpuWaitMs } from "../../core/process-state.ts";
import { awaitWithTimeout } from "../../core/waiting.ts";
import { formatCountWithNoun, formatNanoseconds } from "../../core/words.ts";
import type { Journal } from "../../history/journal.ts";
import type { RedisNodeHandle } from "../../redis/node-handle.ts";
import { readInfoField } from "../../redis/server-info.ts";
import { type Warning, warning } from "../../verdict/warnings.ts";

const TICK_MS = 250;
/** A shorter standstill is within what the checks allow a busy machine. */
const MIN_STANDSTILL_MS = 3_000;

/**
 * The wall time in which this process neither ran nor waited for a processor. The monotonic clock cannot show it,
 * because it stops while the machine sleeps.
 */
function readInactiveMs(): number {
  const { user, system } = process.cpuUsage();
  return Date.now() - (user + system) / 1_000 - ownCpuWaitMs();
}

/** Records each standstill of this process, as when a laptop sleeps, until it is disposed. */
export function watchStandstills(journals: readonly Pick<Journal, "record">[]): Disposable {
  let beforeMs = readInactiveMs();
  return setInterval(() => {
    const nowMs = readInactiveMs();
    const forMs = nowMs - beforeMs;
    beforeMs = nowMs;
    if (forMs < MIN_STANDSTILL_MS) return;
    for (const journal of journals)
      journal.record({ op: "round", phase: "info", outcome: "stood-still", detail: { forMs } });
  }, TICK_MS);
}

const findMilestone = ({ events }: ArmRound, name: string) =>
  events.find(({ op, outcome }) => op === "round" && outcome === name);

/** Leases end during a standstill, although no worker could act. Such a round says nothing about the lock. */
export const hasStoodStill = (armRound: ArmRound): boolean => findMilestone(armRound, "stood-still") !== undefined;

/** Returns a sentence without its full stop, or undefined if no round stood still. */
export function describeStandstill(armRounds: readonly ArmRound[]): string | undefined {
  const [event] = armRounds.flatMap((armRound) => findMilestone(armRound, "stood-still") ?? []);
  const length = event && formatNanoseconds(Math.round(Number(event.detail?.forMs) / 1_000) * 1e9);
  return length && `The whole run stood still for ${length}, as when the machine sleeps`;
}

/** The `run_id` that each server had when it was last asked. Redis draws a new one at each start. */
const lastRunIds = new WeakMap<RedisNodeHandle, string>();
const INFO_LIMIT_MS = 2_000;

/** Records a restart of one of the user's servers since the last call. A server may hide its `run_id`. */
export async function recordRestarts(nodes: readonly RedisNodeHandle[], journal: Journal): Promise<void> {
  for (const node of nodes) {
    const asking = node.admin.info("server").catch(() => "");
    const runId = readInfoField(await awaitWithTimeout(INFO_LIMIT_MS, asking, () => ""), "run_id");
    if (runId === undefined) continue;
    if ((lastRunIds.get(node) ?? runId) !== runId) journal.record({ op: "round", phase: "info", outcome: "restarted" });
    lastRunIds.set(node, runId);
  }
}

const RESTARTED = "Your Redis restarted or failed over";

export const isRestartWarning = (text: string): boolean => text.startsWith(RESTARTED);

export const warnOfRestarts = (armRounds: readonly ArmRound[]): Warning[] =>
  armRounds
    .filter((armRound) => findMilestone(armRound, "restarted"))
    .map(({ arm, round, events }) => {
      const lost = events.filter(({ op, outcome }) => op === "release" && outcome === "not-owner").length;
      return warning(
        "lock: server restarted",
        `${RESTARTED} in round ${round} of ${arm}, which Holdfast did not cause. In that round, ${formatCountWithNoun(lost, "release")} found that the lock had been lost.`,
      );
    });
