// The calls that the leak test repeats. Each kind takes another path through a lock's code.
import { setTimeout as sleep } from "node:timers/promises";
import type { CallKind } from "../../results/leak-schema.ts";
import { sum } from "../../statistics/sums.ts";
import { lockName } from "../plan/lock-name.ts";
import { type DirectCalls, type Grant, occupy, settlesWithin } from "../virtual/direct-calls.ts";
import type { WaitBehavior } from "../waiters/observe-wait.ts";

/** Makes a few concurrent calls, and resolves with the number that took the intended path. */
export type Step = (calls: DirectCalls) => Promise<number>;

const TTL_MS = 15_000;
/** The holder's lease while a waiter gives up. It outlasts the waiter's timeout. */
const LONG_TTL_MS = 300_000;
const CONCURRENT_CALLS = 3;
const SHORT_HOLD_MS = 10;
/** A renewing lock renews a few times during a long job. */
const LONG_JOB = { ttlMs: 3_000, forMs: 2_500 };
/** Redis clients open a closed connection again within this time. */
const RECONNECT_MS = 1_000;

const countLanes = ({ subject }: DirectCalls): number => Math.min(CONCURRENT_CALLS, subject.concurrency);

/** Acquires free keys concurrently, and passes each grant to `finish`. */
function onFreeKeys(ttlMs: number, finish: (calls: DirectCalls, grant: Grant) => Promise<void>): Step {
  async function callOnce(calls: DirectCalls): Promise<number> {
    const grant = await calls.callers[0]!.acquire(calls.newName(), ttlMs);
    if (grant) await finish(calls, grant);
    return grant ? 1 : 0;
  }
  return async (calls) => {
    const length = calls.subject.hasFixedKey ? 1 : countLanes(calls);
    return sum(await Promise.all(Array.from({ length }, () => callOnce(calls))), Number);
  };
}

export const succeed = onFreeKeys(TTL_MS, ({ callers }, grant) => callers[0]!.release(grant, { done: true }));

const throwInJob = onFreeKeys(TTL_MS, ({ callers }, grant) =>
  callers[0]!.release(grant, { error: new Error("the job failed") }),
);

const runLongJob = onFreeKeys(LONG_JOB.ttlMs, async ({ callers: [caller] }, grant) => {
  await sleep(LONG_JOB.forMs);
  if (caller!.lock.capabilities.renewal !== "auto") await caller!.extend(grant, LONG_JOB.ttlMs);
  await caller!.release(grant, { done: true });
});

/** Takes one name again and again, because a lock may keep a history for each name. */
const reuseName: Step = async ({ callers: [caller] }) => {
  const grant = await caller!.acquire(lockName("k0"), TTL_MS);
  if (grant) await caller!.release(grant);
  return grant ? 1 : 0;
};

/** Lets Redis refuse writes until a call ends. A lock that retries its command gets through after a moment. */
async function whileReadOnly<Answer>({ servers }: DirectCalls, call: () => Promise<Answer>): Promise<Answer> {
  const heals = servers.map(({ model }) => model.beginTrouble("redis-read-only"));
  const answer = call();
  await settlesWithin(SHORT_HOLD_MS, answer);
  for (const heal of heals) heal();
  return await answer;
}

/** Fails an acquire and a release. The step counts if the lock works again afterwards. */
const meetErrors: Step = async (calls) => {
  const caller = calls.callers[0]!;
  const acquire = () => caller.acquire(calls.newName(), TTL_MS);
  const grant = (await whileReadOnly(calls, acquire)) ?? (await acquire());
  if (!grant) return 0;
  await whileReadOnly(calls, () => caller.release(grant));
  if (calls.subject.hasFixedKey) await calls.skipTime(TTL_MS);
  return 1;
};

/** Closes the lock's connections between two calls. */
const reconnect: Step = async (calls) => {
  for (const { model } of calls.servers) model.disconnectClients();
  await calls.waitExactly(RECONNECT_MS);
  return await reuseName(calls);
};

/**
 * Lets another process hold a key until `hold` resolves, while calls for that key arrive.
 * @param counts whether the step wants grants or refusals
 */
function onBusyKey(
  ttlMs: number,
  counts: "grants" | "refusals",
  hold: (calls: DirectCalls, waiters: Promise<unknown>) => Promise<unknown>,
): Step {
  return async (calls) => {
    const [[waiter, holder], name] = [calls.callers, calls.newName()];
    const free = await occupy(holder!, name, ttlMs);
    const waiters = Promise.all(
      Array.from({ length: countLanes(calls) }, async () => {
        const grant = await waiter!.acquire(name, TTL_MS);
        if (grant) await waiter!.release(grant);
        return (grant ? "grants" : "refusals") === counts;
      }),
    );
    await hold(calls, waiters);
    await free();
    return sum(await waiters, Number);
  };
}

/** Holds the key until the waiters give up. Their process is suspended until the timeout, so they poll little. */
const outlastWaiters = (timeoutMs: number) => async (calls: DirectCalls, waiters: Promise<unknown>) => {
  if (await settlesWithin(SHORT_HOLD_MS, waiters)) return;
  await calls.skipTime(timeoutMs, calls.callers.slice(0, 1));
  // A lock that counts its attempts still needs the whole time.
  await settlesWithin(timeoutMs + SHORT_HOLD_MS, waiters);
};

/** These kinds need a second process, which holds the key. */
export const isOnBusyKey = (kind: CallKind): boolean => kind === "wait" || kind === "refusal";

/** The steps that a lock can take, each with the number of calls in its first count. */
export function listSteps({ waits, gaveUpAfterMs }: WaitBehavior): [CallKind, Step, calls: number][] {
  const holdMs = Math.min(SHORT_HOLD_MS, (gaveUpAfterMs ?? Number.POSITIVE_INFINITY) / 2);
  const wait = onBusyKey(TTL_MS, "grants", (calls) => calls.waitExactly(holdMs));
  const refuse = onBusyKey(LONG_TTL_MS, "refusals", outlastWaiters(gaveUpAfterMs ?? 0));
  // With 500 calls, a leak that hits one call in 100 at random is missed in fewer than 1% of the cases.
  const steps: ([CallKind, Step, number] | false)[] = [
    ["success", succeed, 500],
    ["throw", throwInJob, 500],
    waits && ["wait", wait, 500],
    gaveUpAfterMs !== undefined && ["refusal", refuse, 500],
    ["long job", runLongJob, 100],
    ["same name", reuseName, 100],
    ["error", meetErrors, 100],
    ["reconnect", reconnect, 20],
  ];
  return steps.filter((step) => step !== false);
}
