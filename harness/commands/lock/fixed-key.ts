// Adjusts the options for a lock whose Redis key is hard-coded. It runs one job at a time, so it cannot sustain the
// default load.
import { invalidOptionsError } from "../../core/errors.ts";
import { hasFixedLockKey } from "../../lock/call/call.ts";
import type { LockOptionValues } from "../../lock/options.ts";
import { formatKeys } from "../../lock/plan/keys.ts";
import { parseWorkloadText } from "../workload-text.ts";
import { applyCallOptionToLocks } from "../workloads.ts";

interface Options {
  values: LockOptionValues;
  origins: Parameters<typeof applyCallOptionToLocks>[2];
}

const testsLockWithFixedKey = ({ values, origins }: Options): boolean =>
  applyCallOptionToLocks(values.lock, values.call, origins).some(
    (text) => text.includes("call=") && hasFixedLockKey(parseWorkloadText(text).options),
  );

/** Load defaults for a lock with a fixed key. They keep the key locked 20% of the time. */
export function chooseFixedKeyDefaults(options: Options): { keys?: string; rate?: string; jobTime?: string } {
  return testsLockWithFixedKey(options) ? { keys: "1", rate: "240", jobTime: "constant(50ms)" } : {};
}

/**
 * Rejects options that conflict with a lock whose Redis key is hard-coded.
 * @throws UsageError
 */
export function rejectFixedKeyConflicts(options: Options): void {
  if (!testsLockWithFixedKey(options)) return;
  const { keys, sweep, redis } = options.values;
  const reason = "--call passes no `name`, so the lock has a fixed key";
  if (keys !== 1 || sweep?.of === "keys")
    throw invalidOptionsError(
      `${reason}. Remove ${keys === 1 ? "--sweep keys" : `--keys ${formatKeys(keys)}`}, or pass \`name\` to the lock.`,
    );
  if (redis.length > 0)
    throw invalidOptionsError(
      `${reason}. On your own server, the test would take your application's real lock. Remove --redis.`,
    );
}
