// Checks whether a job ran twice in a simulation because its lock expired while the first worker was still running it.
import { redactAndTruncate } from "../../core/secrets.ts";
import { formatNanoseconds } from "../../core/words.ts";
import { hasRole } from "../../service/queues/queues.ts";
import { listEffects } from "../../service/record/events.ts";
import type { Service } from "../../service/virtual/service.ts";
import { createLockOperationDetector } from "../infer/lock-traffic.ts";
import type { Effect } from "../judge/record.ts";

const MAX_RECORDED_COMMANDS = 10_000;

/** Stores the executed Redis commands, to analyze them only if the test fails. Searching them for locks right away would slow down every run. */
export function recordExecutedCommands({ place, workers, recorder, executed }: Service): void {
  const { traffic } = place.scene;
  const { onExecuted } = traffic;
  traffic.onExecuted = (command, sender) => {
    onExecuted?.(command, sender);
    if (executed.length < MAX_RECORDED_COMMANDS)
      executed.push({ command, worker: sender ? workers.indexOf(sender) + 1 : 0, atNs: recorder.now() });
  };
}

/** Explains a duplicate by a lock that expired while one worker was still working, and that another then acquired. Returns undefined if there is no such lock. */
export function describeExpiredLease(
  { executed, recorder, nameWorker }: Service,
  effects: readonly Effect[],
): string | undefined {
  const readLocks = createLockOperationDetector();
  const leases = new Map<string, { worker: number; leaseMs: number; atNs: number }>();
  let description: string | undefined;
  for (const { command, worker, atNs } of executed) {
    const hasLaterEffect = (one: number) => effects.some((effect) => effect.worker === one && effect.atNs > atNs);
    for (const { step, key, leaseMs = Infinity } of readLocks({ ...command, serverMs: command.atMs, worker })) {
      const old = leases.get(key);
      if (step === "released") leases.delete(key);
      if (step === "granted" || step === "extended") leases.set(key, { worker, leaseMs, atNs });
      if (step !== "granted" || !old || old.worker === worker || atNs < old.atNs + old.leaseMs * 1e6) continue;
      // Skip a key whose holder had already finished its job. That key was meant to expire, like the marker for an earlier cron run.
      const hasFinished = listEffects(recorder.events).some(
        (one) => one.worker === old.worker && one.atNs > old.atNs && one.atNs < atNs,
      );
      if (!hasFinished && !hasRole("recheck", key) && hasLaterEffect(old.worker) && hasLaterEffect(worker))
        description = `The lock ${redactAndTruncate(key, 80)} expired after ${formatNanoseconds(old.leaseMs * 1e6)}, while ${nameWorker(old.worker)} was still working, and ${nameWorker(worker)} acquired it.`;
    }
  }
  return description;
}
