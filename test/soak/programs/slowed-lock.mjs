// A plain lock that sleeps for SLEEP_BEFORE_ACQUIRE_MS before each acquire. Its commands are the same with any sleep.
import { setTimeout as sleep } from "node:timers/promises";
import { acquire as acquireAtOnce } from "../../bench/programs/set-nx-as-written.mjs";

export { release } from "../../bench/programs/set-nx-as-written.mjs";

const sleepMs = Number(process.env.SLEEP_BEFORE_ACQUIRE_MS ?? 0);

export async function acquire(name, ttlMs) {
  if (sleepMs > 0) await sleep(sleepMs);
  return await acquireAtOnce(name, ttlMs);
}
