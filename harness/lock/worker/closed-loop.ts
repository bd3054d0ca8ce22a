import { setTimeout as sleep } from "node:timers/promises";
import { type AcquireOutcome, CALLED_TWICE, type Lock, type ReleaseOutcome } from "../../contracts/lock-adapter.ts";
import type { HotKeys, LockPlan } from "../../contracts/lock-plan.ts";
import { messageOf } from "../../core/errors.ts";
import { randomStream } from "../../core/random-stream.ts";
import { redactSecrets } from "../../core/secrets.ts";
import { sleepUnlessAborted } from "../../core/waiting.ts";
import type { JobDeliveryFields } from "../../history/journal.ts";
import { lockName } from "../plan/lock-name.ts";
import type { ConnectedWorker } from "./connected-worker.ts";
import {
  callAsPromise,
  LockContractError,
  readErrorOfLockResult,
  readReportedDuration,
  validateAcquireResult,
  validateReleaseResult,
} from "./contract-answers.ts";
import { CycleRecorder, PHASES, type SummariseLatencies } from "./cycle-recorder.ts";

/** Numbers from 0 to 1 that are spread evenly, however many are taken: multiples of the golden ratio. */
const spread = (index: number): number => (index * 0.6180339887498949) % 1;

const DONE = Promise.resolve();

/**
 * The closed loop of `--rate max`: `inFlight` cycles of acquire and release at the same time, until the worker closes
 * or `cycles` are done. Each cycle has a key of its own, unless there are `hotKeys`.
 * @param summarise present: the cycles are tallied, and only some are journaled
 */
export function runClosedLoopLoad(
  worker: ConnectedWorker,
  { inFlight, cycles = Number.POSITIVE_INFINITY, holdMs, hotKeys }: Extract<LockPlan["load"], { kind: "max" }>,
  summarise?: SummariseLatencies,
): void {
  const recorder = new CycleRecorder(worker.journal, summarise);
  // If locks are released immediately, each acquire is recorded as one journal entry with its duration.
  const holds = holdMs !== undefined && holdMs > 0;
  let ended = false;
  let begun = 0;
  const loops = Array.from({ length: inFlight }, (_, lane) =>
    startLoop(lane).catch((error: unknown) => {
      if (!(error instanceof LockContractError)) throw error;
      worker.breach(error);
    }),
  );
  worker.beforeClose(async () => {
    ended = true;
    await Promise.all(loops);
    recorder.close();
  });

  function startLoop(lane: number): Promise<void> {
    if (hotKeys) return competeForKeys(worker, lane, hotKeys);
    return worker.lock.routine && !holds ? runRoutineLane(worker, worker.lock.routine, lane) : runLane(worker, lane);
  }

  /**
   * Calls a lock such as `withLock` directly. Splitting it into acquire and release would add several promises to each
   * cycle.
   */
  async function runRoutineLane(
    { assignment, reference }: ConnectedWorker,
    routine: NonNullable<Lock["routine"]>,
    lane: number,
  ): Promise<void> {
    const { worker, incarnation, arm, plan } = assignment;
    const keyStart = `${worker}.${incarnation}-${lane}-`;
    for (let number = 0; !ended && begun < cycles; number += 1) {
      begun += 1;
      const cycle = recorder.begin(lane, keyStart + number);
      let calls = 0;
      let hasThrown = false;
      const work = (): Promise<void> => {
        calls += 1;
        if (calls > 1) return DONE;
        recorder.granted(cycle, { token: cycle.key });
        reference?.sample("acquire", cycle.grantedAtNs);
        recorder.releasing(cycle);
        return DONE;
      };
      try {
        await routine.run(cycle.key, work, plan.ttlMs);
      } catch {
        hasThrown = true;
      }
      if (calls > 1) throw calledTwiceError(arm.lock.path);
      if (calls === 0) {
        recorder.notGranted(cycle, hasThrown ? "failed" : "refused");
        continue;
      }
      recorder.released(cycle, hasThrown ? "unknown" : "released");
      reference?.sample("release", cycle.grantedAtNs);
    }
  }

  async function runLane({ lock, journal, assignment, reference }: ConnectedWorker, lane: number): Promise<void> {
    const { signal } = new AbortController();
    const { worker, incarnation, arm, plan } = assignment;
    const { path } = arm.lock;
    const keyStart = `${worker}.${incarnation}-${lane}-`;
    for (let number = 0; !ended && begun < cycles; number += 1) {
      begun += 1;
      const key = keyStart + number;
      if (holds) journal.recordJson(`"op":"acquire","phase":"invoke","key":"${key}"`);
      const cycle = recorder.begin(lane, key);
      const grant = validateAcquireResult(await lock.acquire(key, plan.ttlMs, { signal }), path);
      if (grant.outcome !== "granted") {
        recorder.notGranted(cycle, grant.outcome, readReportedDuration(grant)?.tookNs);
        continue;
      }
      recorder.granted(cycle, grant, readReportedDuration(grant)?.tookNs);
      reference?.sample("acquire", cycle.grantedAtNs);
      if (holds) await sleep((holdMs ?? 0) * spread(begun));
      recorder.releasing(cycle);
      const answer = validateCycleRelease(await lock.release(key, grant.token), path);
      recorder.released(cycle, answer.outcome, readReportedDuration(answer)?.tookNs);
      reference?.sample("release", cycle.grantedAtNs);
    }
  }
}

/** Identifies one acquire-release cycle: its key, and the execution id that all its attempts share. */
type Cycle = JobDeliveryFields & { key: string };

/** Picks a key, waits for it, holds it, releases it, and begins again at once. */
async function competeForKeys(worker: ConnectedWorker, lane: number, hotKeys: HotKeys): Promise<void> {
  const { assignment, ending } = worker;
  const name = `${assignment.worker}.${assignment.incarnation}-${lane}`;
  // Keys and retry delays use separate random streams, so that every lock gets the same keys, however often it refuses.
  const keys = randomStream(assignment.plan.seed, "hot keys", assignment.round, name);
  const pauses = randomStream(assignment.plan.seed, "retries", assignment.round, name);
  for (let number = 0; !ending.aborted; number += 1) {
    const cycle = { key: lockName(`k${keys.whole(1, hotKeys.count)}`), execution: `${name}-${number}` };
    let token = await tryAcquire(worker, cycle);
    while (token === undefined) {
      await sleepUnlessAborted(hotKeys.retryAfterMs * (0.5 + pauses.float()), ending);
      if (ending.aborted) return;
      token = await tryAcquire(worker, cycle);
    }
    await sleepUnlessAborted(hotKeys.holdMs, ending);
    await release(worker, cycle, token);
  }
}

/** Calls acquire once. Returns the token of the grant, if there is one. */
async function tryAcquire(worker: ConnectedWorker, cycle: Cycle): Promise<string | undefined> {
  const { lock, journal, assignment, ending: signal } = worker;
  journal.record({ op: "acquire", phase: "invoke" }, cycle);
  const answer = await callAsPromise(() => lock.acquire(cycle.key, assignment.plan.ttlMs, { signal })).catch(
    (error: unknown): AcquireOutcome => ({ outcome: "failed", error }),
  );
  const { outcome } = validateAcquireResult(answer, assignment.arm.lock.path);
  const entry = { op: "acquire", phase: PHASES[outcome], outcome, detail: readReportedDuration(answer) } as const;
  if (answer.outcome === "granted") {
    journal.record({ ...entry, token: answer.token, fencingToken: answer.fencingToken }, cycle);
    return answer.token;
  }
  if (answer.outcome !== "refused") journal.record({ ...entry, error: messageOf(answer.error) }, cycle);
  else journal.record({ ...entry, ...(answer.reason && { detail: { reason: redactSecrets(answer.reason) } }) }, cycle);
  return undefined;
}

async function release({ lock, journal, assignment }: ConnectedWorker, cycle: Cycle, token: string): Promise<void> {
  journal.record({ op: "release", phase: "invoke", token }, cycle);
  // Flush first: if the process died before recording the release, it would appear to still hold the lock.
  journal.flush();
  const answer = await callAsPromise(() => lock.release(cycle.key, token)).catch(
    (error: unknown): ReleaseOutcome => ({ outcome: "unknown", error }),
  );
  const { outcome } = validateCycleRelease(answer, assignment.arm.lock.path);
  const error = readErrorOfLockResult(answer);
  journal.record(
    { op: "release", phase: PHASES[outcome], outcome, token, error, detail: readReportedDuration(answer) },
    cycle,
  );
}

/**
 * Also rejects a lock that calls its job twice, because `--rate max` has no jobs check that could report it.
 * @throws LockContractError
 */
function validateCycleRelease(answer: ReleaseOutcome, path: string): ReleaseOutcome {
  if (readErrorOfLockResult(validateReleaseResult(answer, path)) === CALLED_TWICE) throw calledTwiceError(path);
  return answer;
}

const calledTwiceError = (path: string): LockContractError =>
  new LockContractError(`${path}: ${CALLED_TWICE}. Call it once for each acquire`);
