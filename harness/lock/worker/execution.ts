import type { EffectOutcome, Job, Witness } from "../../contracts/job.ts";
import type {
  AcquireOutcome,
  ExtendOutcome,
  Lock,
  ReleaseOptions,
  ReleaseOutcome,
} from "../../contracts/lock-adapter.ts";
import type { Delivery, DeliveryGoneError } from "../../contracts/queue.ts";
import { messageOf } from "../../core/errors.ts";
import { randomStream } from "../../core/random-stream.ts";
import { redactSecrets } from "../../core/secrets.ts";
import { awaitWithTimeout } from "../../core/waiting.ts";
import type { Triggers } from "../../faults/triggers.ts";
import type { WallClock } from "../../faults/wall-clock.ts";
import type { JobDeliveryFields, Journal, JournalEntry } from "../../history/journal.ts";
import type { WorkerAssignment } from "../messages.ts";
import type { EffectLogClient } from "../run/effect-log.ts";
import {
  callAsPromise,
  LockContractError,
  readErrorOfLockResult,
  readReportedDuration,
  validateAcquireResult,
  validateExtendResult,
  validateReleaseResult,
} from "./contract-answers.ts";
import type { PingLatencyProbe } from "./reference.ts";
import { capabilitiesOfLock } from "./verify-lock.ts";

export interface JobExecutionContext {
  assignment: WorkerAssignment;
  lock: Lock;
  job: Job;
  witness: EffectLogClient;
  reference?: PingLatencyProbe | undefined;
  journal: Journal;
  clock: WallClock;
  triggers: Triggers;
  /** An abort controller for each lock that this worker holds, by token. It is aborted when the lock is lost. */
  holds: Map<string, AbortController>;
  /** Aborted when the worker ends. */
  ending: AbortSignal;
  /** Ends the run, because the lock broke its contract. */
  breach(breach: LockContractError): void;
}

/** Pause between two tries to acknowledge, ms. */
const ACK_RETRY_MS = 20;

/**
 * Handles one delivery, and records every step in the journal. The three handlers are:
 *
 * ```
 * redelivery check   acquire, still pending?, work, acknowledge, release
 * done marker        acquire, marked as done?, work, mark, release, acknowledge
 * plain              acquire, work, release, acknowledge
 * ```
 */
export async function executeDeliveredJob(delivery: Delivery, tools: JobExecutionContext): Promise<void> {
  const { assignment, journal } = tools;
  const { job, key, attempt } = delivery;
  const execution = `${job}/${attempt}@${assignment.worker}.${assignment.incarnation}`;
  const of = { job, key, execution, attempt };
  const record: RecordStep = (entry) => journal.record(entry, of);
  record({ op: "deliver", phase: "ok", outcome: attempt > 1 ? "redelivered" : undefined });

  const hold = await acquire(delivery, tools, record, planRetries(delivery, tools));
  if (!hold) return;
  const leaseEndsAtNs = hold.invokedAtNs + assignment.plan.ttlMs * 1e6;
  const marker = assignment.arm.look && assignment.plan.usesDoneMarker ? delivery.doneMarker : undefined;
  const state = assignment.arm.look ? await checkDelivery(delivery, marker, record) : "current";
  if (state === "done") return await releaseThenAcknowledge(hold, delivery, tools, record);
  if (state === "stale" || state === "failed") {
    // Release with an error, so that a lock which remembers finished jobs does not mark this skipped job as done.
    const error = new Error("the job was not done");
    await release(hold, delivery, tools, record, { error });
    return;
  }
  const performing = perform(hold, delivery, execution, tools, record);
  // Send the PING that acquire latency is compared with only after the job has started, so that it delays neither the
  // "already done?" check nor the job.
  tools.reference?.sample("acquire");
  const failure = await performing;
  if (failure) {
    await release(hold, delivery, tools, record, failure);
    return;
  }
  if (marker) await setMarker(marker, record);
  if (assignment.plan.ack === "after") return await releaseThenAcknowledge(hold, delivery, tools, record);
  // A job with an unconfirmed acknowledgement may be redelivered, so keep the lock and retry the acknowledgement. Give
  // up without releasing once both the lease and the visibility timeout have passed. If the lock has no expiry or may
  // renew itself, retry forever.
  const { lease, renewal } = tools.lock.capabilities;
  const expires = lease !== "connection" && lease !== "own" && renewal !== "auto";
  const giveUpAtNs = Math.max(leaseEndsAtNs, journal.now() + assignment.plan.visibilityMs * 1e6);
  const deadlineNs = expires ? giveUpAtNs : Number.POSITIVE_INFINITY;
  if ((await acknowledgeUntil(deadlineNs, delivery, tools, record)) !== "unknown") {
    await release(hold, delivery, tools, record, { done: true });
  } else endHold(hold, tools);
}

type RecordStep = (entry: Omit<JournalEntry, keyof JobDeliveryFields>) => void;

interface HeldLock {
  token: string;
  fencingToken: number | undefined;
  invokedAtNs: number;
  lost: AbortController;
  renewal?: { stop(): void };
}

/** Returns the pause before a refused worker asks again, in ms. Undefined: it gives the job up. */
type NextRetry = () => number | undefined;

/** If the plan has retries, they last until the queue may deliver the job to another worker. */
function planRetries({ job, attempt }: Delivery, { assignment, journal, ending }: JobExecutionContext): NextRetry {
  const { load, seed, visibilityMs } = assignment.plan;
  const retryAfterMs = load.kind === "open" ? load.retryAfterMs : undefined;
  if (retryAfterMs === undefined) return () => undefined;
  const pauses = randomStream(seed, "retries", job, attempt);
  const giveUpAtNs = journal.now() + visibilityMs * 1e6;
  return () => (journal.now() < giveUpAtNs && !ending.aborted ? retryAfterMs * (0.5 + pauses.float()) : undefined);
}

async function acquire(
  delivery: Delivery,
  tools: JobExecutionContext,
  record: RecordStep,
  nextRetry: NextRetry,
): Promise<HeldLock | undefined> {
  const { assignment, lock, journal, clock, triggers, ending: signal } = tools;
  // Journal the call before sending the command, so that a kill cannot hide it. The await lets concurrent jobs share
  // one journal write, which completes before the latency measurement starts.
  record({ op: "acquire", phase: "invoke" });
  await undefined;
  journal.flush();
  const invokedAtNs = journal.now();
  const { outcome, atNs } = await answerOf(() => lock.acquire(delivery.key, assignment.plan.ttlMs, { signal }), tools);
  const tookNs = readReportedDuration(outcome)?.tookNs ?? atNs - invokedAtNs;
  if (outcome.outcome === "granted") {
    const { token, fencingToken, validUntil, watchesLease } = outcome;
    record({
      atNs,
      op: "acquire",
      phase: "ok",
      outcome: "granted",
      token,
      wallMs: clock.now(),
      fencingToken,
      validUntilMs: validUntil,
      detail: { tookNs, watchesLease: watchesLease || undefined },
    });
    const lost = new AbortController();
    tools.holds.set(token, lost);
    const hold: HeldLock = { token, fencingToken, invokedAtNs, lost };
    renew(hold, delivery, tools, record);
    await triggers.happened("grant", atNs, delivery.key);
    return hold;
  }
  if (outcome.outcome === "refused") {
    const { reason } = outcome;
    const detail = { tookNs, reason: reason ? redactSecrets(reason) : undefined };
    record({ atNs, op: "acquire", phase: "fail", outcome: "refused", detail });
    const pauseMs = reason === "done" ? undefined : nextRetry();
    if (pauseMs !== undefined) {
      await sleep(pauseMs);
      return await acquire(delivery, tools, record, nextRetry);
    }
    await skip(reason === "done" ? "done" : "refused", delivery, tools, record);
    return undefined;
  }
  const phase = outcome.outcome === "failed" ? "fail" : "info";
  record({ atNs, op: "acquire", phase, outcome: outcome.outcome, error: describeError(outcome), detail: { tookNs } });
  record({ op: "skip", phase: "info", outcome: "failed" });
  void triggers.happened("acquire error", atNs, delivery.key);
  return undefined;
}

/**
 * Calls acquire and validates its result. The timestamp is taken first, so that validation does not count as latency.
 */
async function answerOf(
  call: () => Promise<AcquireOutcome>,
  { assignment, journal, breach }: JobExecutionContext,
): Promise<{ outcome: AcquireOutcome; atNs: number }> {
  let atNs: number | undefined;
  try {
    const answer = await call();
    atNs = journal.now();
    return { outcome: validateAcquireResult(answer, assignment.arm.lock.path), atNs };
  } catch (error) {
    if (error instanceof LockContractError) breach(error);
    return { outcome: { outcome: "failed", error }, atNs: atNs ?? journal.now() };
  }
}

/** Starts renewing a held lock, if it needs manual renewal and `--renew-every` is set. */
function renew(hold: HeldLock, { key }: Delivery, tools: JobExecutionContext, record: RecordStep): void {
  const { assignment, lock, journal, clock, breach } = tools;
  const { renewEveryMs, ttlMs } = assignment.plan;
  if (renewEveryMs === undefined || capabilitiesOfLock(lock).renewal !== "manual") return;
  const { token, invokedAtNs } = hold;
  hold.renewal = startManualRenewal({
    lock,
    key,
    token,
    ttlMs,
    record,
    breach,
    everyMs: renewEveryMs,
    leasedAtNs: invokedAtNs,
    path: assignment.arm.lock.path,
    nowNs: journal.now,
    wallMs: clock.now,
    onLost(reason) {
      record({ op: "lost", phase: "info", token, error: reason });
      journal.flush();
      hold.lost.abort(new Error(`the lock was lost: ${reason}`));
    },
  });
}

function describeError({ error, nodeErrors = [] }: Extract<AcquireOutcome, { error: unknown }>): string {
  const nodes = nodeErrors.map(({ node, error: nodeError }) => `node:${node}: ${messageOf(nodeError)}`);
  return [messageOf(error), ...nodes].join("; ");
}

/**
 * Handles a job whose lock was refused: `--on-skip` either leaves it for redelivery or acknowledges it unexecuted. A
 * job that the lock reports as already done is always acknowledged, because it would be refused forever.
 */
async function skip(
  why: "refused" | "done",
  delivery: Delivery,
  { assignment }: JobExecutionContext,
  record: RecordStep,
): Promise<void> {
  record({ op: "skip", phase: "info", outcome: why });
  if (assignment.plan.onSkip === "drop") record({ op: "skip", phase: "info", outcome: "dropped" });
  else if (why === "refused") return;
  await delivery.ack().catch((error: unknown) => {
    record({ op: "ack", phase: "fail", error: messageOf(error) });
  });
}

type DoneMarker = NonNullable<Delivery["doneMarker"]>;
type DeliveryState = "current" | "stale" | "not done" | "done";

async function readState(delivery: Delivery, marker: DoneMarker | undefined): Promise<DeliveryState> {
  if (marker) return (await marker.exists()) ? "done" : "not done";
  return (await delivery.look()) ? "current" : "stale";
}

/** The "already done?" check, which the handler runs inside the lock. */
async function checkDelivery(
  delivery: Delivery,
  marker: DoneMarker | undefined,
  record: RecordStep,
): Promise<DeliveryState | "failed"> {
  record({ op: "look", phase: "invoke" });
  try {
    const state = await readState(delivery, marker);
    record({ op: "look", phase: "ok", outcome: state });
    if (state === "stale" || state === "done") record({ op: "skip", phase: "info", outcome: state });
    return state;
  } catch (error) {
    record({ op: "look", phase: "fail", error: messageOf(error) });
    record({ op: "skip", phase: "info", outcome: "failed" });
    return "failed";
  }
}

/** Sets a job's "done" marker. An error is only recorded, because the job has run and must still be acknowledged. */
async function setMarker(marker: DoneMarker, record: RecordStep): Promise<void> {
  await marker.set().catch((error: unknown) => {
    record({
      op: "queue",
      phase: "info",
      outcome: "error",
      error: `the "done" marker was not set: ${messageOf(error)}`,
    });
  });
}

async function releaseThenAcknowledge(
  hold: HeldLock,
  delivery: Delivery,
  tools: JobExecutionContext,
  record: RecordStep,
): Promise<void> {
  await release(hold, delivery, tools, record, { done: true });
  await acknowledgeUntil(Number.POSITIVE_INFINITY, delivery, tools, record);
}

/** Does the job. Gives the error that the job threw, if it did. */
async function perform(
  hold: HeldLock,
  delivery: Delivery,
  execution: string,
  tools: JobExecutionContext,
  record: RecordStep,
): Promise<{ error: unknown } | undefined> {
  const { job, key, attempt } = delivery;
  const { fencingToken, lost } = hold;
  const witness = journalled(tools.witness.forExecution({ job, key, execution, fencingToken }), hold, tools, record);
  try {
    await tools.job.perform({
      job,
      key,
      execution,
      attempt,
      fencingToken,
      witness,
      work: sleep,
      durationMs: delivery.durationUs / 1000,
      signal: lost.signal,
    });
    return undefined;
  } catch (error) {
    record({ op: "skip", phase: "info", outcome: lost.signal.aborted ? "lost" : "failed", error: messageOf(error) });
    return { error };
  }
}

/**
 * Wraps a job's side effects so that each is recorded in the worker's event journal twice: before the call, so that a
 * kill cannot hide it, and after it.
 */
function journalled(
  witness: Witness,
  hold: HeldLock,
  { journal, triggers }: JobExecutionContext,
  record: RecordStep,
): Witness {
  const owner = { token: hold.token, fencingToken: hold.fencingToken };
  async function effect(name: string, call: () => Promise<EffectOutcome>): Promise<EffectOutcome> {
    const atNs = journal.now();
    record({ atNs, op: "effect", phase: "invoke", detail: { effect: name }, ...owner });
    journal.flush();
    await triggers.happened("effect", atNs);
    try {
      const outcome = await call();
      const word = outcome.accepted ? (outcome.first ? "first" : "repeated") : "fenced";
      record({ op: "effect", phase: "ok", outcome: word, detail: { effect: name }, ...owner });
      return outcome;
    } catch (error) {
      record({ op: "effect", phase: "info", error: messageOf(error), detail: { effect: name }, ...owner });
      throw error;
    }
  }
  return {
    record: (name) => effect(name, () => witness.record(name)),
    read: (document) => witness.read(document),
    write: (document, value) => effect(`write ${document}`, () => witness.write(document, value)),
    writeFenced: (document, value, fence) =>
      effect(`write ${document}`, () => witness.writeFenced(document, value, fence)),
  };
}

/** Retries a job's acknowledgement until the queue confirms or permanently rejects it, or the deadline passes. */
async function acknowledgeUntil(
  deadlineNs: number,
  delivery: Delivery,
  { journal }: JobExecutionContext,
  record: RecordStep,
): Promise<"confirmed" | "gone" | "unknown"> {
  record({ op: "ack", phase: "invoke" });
  for (;;) {
    const remainingMs = (deadlineNs - journal.now()) / 1e6;
    if (remainingMs <= 0) break;
    try {
      await awaitWithTimeout(remainingMs, delivery.ack(), () => {
        throw new Error(`no confirmation within ${Math.round(remainingMs)} ms`);
      });
      record({ op: "ack", phase: "ok" });
      return "confirmed";
    } catch (error) {
      if (isGone(error)) {
        record({ op: "ack", phase: "fail", outcome: "gone", error: messageOf(error) });
        return "gone";
      }
      record({ op: "ack", phase: "info", error: messageOf(error) });
    }
    await sleep(ACK_RETRY_MS);
  }
  record({ op: "ack", phase: "info", outcome: "unknown" });
  return "unknown";
}

function isGone(error: unknown): boolean {
  return error instanceof Error && (error as Partial<DeliveryGoneError>).code === "DELIVERY_GONE";
}

async function release(
  hold: HeldLock,
  { key }: Delivery,
  tools: JobExecutionContext,
  record: RecordStep,
  options: ReleaseOptions = {},
): Promise<void> {
  const { lock, journal, triggers } = tools;
  const atNs = journal.now();
  record({ atNs, op: "release", phase: "invoke", token: hold.token });
  journal.flush();
  endHold(hold, tools);
  await triggers.happened("release", atNs);
  const outcome = await callAsPromise(() => lock.release(key, hold.token, options))
    .then((answer) => validateReleaseResult(answer, tools.assignment.arm.lock.path))
    .catch((error: unknown): ReleaseOutcome => {
      if (error instanceof LockContractError) tools.breach(error);
      return { outcome: "failed", error };
    });
  const phase = outcome.outcome === "released" ? "ok" : outcome.outcome === "unknown" ? "info" : "fail";
  const error = readErrorOfLockResult(outcome);
  record({
    op: "release",
    phase,
    outcome: outcome.outcome,
    token: hold.token,
    error,
    detail: outcome.retriedAfterNs ? { retriedAfterNs: outcome.retriedAfterNs } : readReportedDuration(outcome),
  });
  tools.reference?.sample("release");
}

function endHold({ token, renewal }: HeldLock, { holds }: JobExecutionContext): void {
  renewal?.stop();
  holds.delete(token);
}

/** Resolves after `durationMs`, or rejects as soon as the signal aborts. */
function sleep(durationMs: number, { signal }: { signal?: AbortSignal } = {}): Promise<void> {
  return new Promise((resolve, reject) => {
    const aborted = () => {
      clearTimeout(timer);
      reject(signal?.reason);
    };
    const timer = setTimeout(() => {
      signal?.removeEventListener("abort", aborted);
      resolve();
    }, durationMs);
    if (signal?.aborted) aborted();
    else signal?.addEventListener("abort", aborted, { once: true });
  });
}

interface RenewalOptions {
  lock: Lock;
  /** Path of the lock's module. */
  path: string;
  /** Called when the lock gives an answer that its contract does not allow. */
  breach(breach: LockContractError): void;
  key: string;
  token: string;
  ttlMs: number;
  everyMs: number;
  /** When acquire was called, ns since the start of the run. The lease counts from then. */
  leasedAtNs: number;
  nowNs(): number;
  wallMs(): number;
  record(entry: Omit<JournalEntry, "job" | "key" | "execution">): void;
  /** Called when the hold is lost: another worker has the lock, or the lease ended before a renewal succeeded. */
  onLost(reason: string): void;
}

/**
 * Extends a lock every `everyMs`, until stopped or until the lease ends. A failed renewal is retried at the next
 * interval.
 */
export function startManualRenewal(options: RenewalOptions): { stop(): void } {
  const { lock, key, token, ttlMs, everyMs, nowNs, record } = options;
  let leaseEndsNs = options.leasedAtNs + ttlMs * 1e6;
  let over = false;
  let next: NodeJS.Timeout | undefined;
  let end: NodeJS.Timeout | undefined;

  function finish(): void {
    over = true;
    clearTimeout(next);
    clearTimeout(end);
  }

  function lose(reason: string): void {
    if (over) return;
    finish();
    options.onLost(reason);
  }

  function watchLease(): void {
    clearTimeout(end);
    end = setTimeout(() => lose("not renewed before its lease ended"), Math.max(0, (leaseEndsNs - nowNs()) / 1e6));
  }

  async function turn(): Promise<void> {
    const atNs = nowNs();
    record({ atNs, op: "extend", phase: "invoke", token });
    const outcome = await callAsPromise(() => lock.extend?.(key, token, ttlMs) ?? noExtend())
      .then((answer) => validateExtendResult(answer, options.path))
      .catch((error: unknown): ExtendOutcome => {
        if (error instanceof LockContractError) options.breach(error);
        return { outcome: "failed", error };
      });
    record({ op: "extend", token, ...described(outcome), wallMs: options.wallMs() });
    if (over) return;
    if (outcome.outcome === "not-owner") return lose("this worker no longer owns the key");
    if (outcome.outcome === "extended") {
      leaseEndsNs = atNs + ttlMs * 1e6;
      watchLease();
    }
    plan();
  }

  function plan(): void {
    next = setTimeout(() => void turn(), everyMs);
  }

  watchLease();
  plan();
  return { stop: finish };
}

const noExtend = () => Promise.reject(new Error("the lock has no extend"));

function described(outcome: ExtendOutcome): Omit<JournalEntry, "op"> {
  const { outcome: word } = outcome;
  const phase = word === "extended" ? "ok" : word === "unknown" ? "info" : "fail";
  const error = readErrorOfLockResult(outcome);
  return { phase, outcome: word, error, validUntilMs: "validUntil" in outcome ? outcome.validUntil : undefined };
}
