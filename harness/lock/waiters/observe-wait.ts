// Watches one caller whose key stays busy.
import { type DirectCalls, occupy, settlesWithin } from "../virtual/direct-calls.ts";

export interface WaitBehavior {
  /** Whether an acquire waits for a busy key, instead of refusing it. */
  waits: boolean;
  /** When the acquire ended without the lock. Undefined if it never did. */
  gaveUpAfterMs: number | undefined;
  commandsPerSecond: number;
}

/** What is assumed about a lock whose wait could not be watched. */
export const UNKNOWN_WAIT: WaitBehavior = { waits: true, gaveUpAfterMs: 0, commandsPerSecond: 0 };

const TTL_MS = 300_000;
/** A refusal takes a few round trips, and may first open a connection. Anything longer is a wait. */
export const LONGEST_REFUSAL_MS = 4;
/** The commands of a wait are counted for this long, or until there are enough. */
const COUNTED = { ms: 5_000, commands: 500 };
/** Pauses of doubling length, up to two minutes in all, find the timeout of a waiter without simulating each poll. */
const PAUSES_MS = [4_000, 8_000, 16_000, 32_000, 64_000];
/** Enough for a lock that counts its attempts, and too few for a fast poller to take long. */
const MAX_COMMANDS = 1_000;

export async function observeWait(calls: DirectCalls): Promise<WaitBehavior> {
  const [waiter, holder] = [calls.callers[0]!, calls.callers[1]!];
  await warmUp(calls);
  const name = calls.newName();
  const free = await occupy(holder, name, TTL_MS);
  const startMs = calls.nowMs;
  let commands = 0;
  waiter.onCommand = () => {
    commands += 1;
  };
  let end: { afterMs: number; isGranted: boolean } | undefined;
  const waiting = waiter.acquire(name, TTL_MS).then((grant) => {
    end = { afterMs: calls.nowMs - startMs, isGranted: grant !== undefined };
  });
  const waitUntil = async (limit: typeof COUNTED): Promise<void> => {
    const endMs = calls.nowMs + limit.ms;
    while (!end && calls.nowMs < endMs && commands < limit.commands) await settlesWithin(20, waiting);
  };
  await waitUntil(COUNTED);
  const commandsPerSecond = (1_000 * commands) / (calls.nowMs - startMs);
  await waitUntil({ ms: 60_000, commands: MAX_COMMANDS });
  for (const pauseMs of PAUSES_MS) {
    if (end) break;
    await calls.skipTime(pauseMs, [waiter]);
    await settlesWithin(20, waiting);
  }
  const { afterMs = Number.POSITIVE_INFINITY, isGranted = true } = end ?? {};
  await free();
  return { waits: afterMs > LONGEST_REFUSAL_MS, gaveUpAfterMs: isGranted ? undefined : afterMs, commandsPerSecond };
}

/** Lets each caller connect and load its scripts. */
export async function warmUp(calls: DirectCalls): Promise<void> {
  for (const caller of calls.callers) {
    const free = await occupy(caller, calls.newName(), TTL_MS);
    await free();
  }
}
