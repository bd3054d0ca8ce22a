import type { AcquireOutcome, ExtendOutcome, LostListener, ReleaseOutcome } from "../../contracts/lock-adapter.ts";
import { messageOf } from "../../core/errors.ts";
import { tryOr } from "../../core/try-or.ts";

/**
 * The lock gave an answer that its contract does not allow, so that it cannot be judged. The message names the file.
 */
export class LockContractError extends Error {
  override readonly name = "ContractBreach";
}

const ACQUIRE = ["granted", "refused", "failed", "indeterminate"];
const EXTEND = ["extended", "not-owner", "failed", "unknown"];
const RELEASE = ["released", "not-owner", "failed", "unknown"];

/** Validates the answer of acquire. @throws LockContractError */
export function validateAcquireResult(answer: AcquireOutcome, path: string): AcquireOutcome {
  refuseUnknown("acquire", answer, ACQUIRE, path);
  if (answer.outcome === "granted" && (typeof answer.token !== "string" || answer.token === "")) {
    throw new LockContractError(
      `acquire() in ${path} returned ${shown(answer)}; a granted result must have a \`token\`, a string that identifies the acquisition`,
    );
  }
  return answer;
}

/** Validates the answer of extend. @throws LockContractError */
export function validateExtendResult(answer: ExtendOutcome, path: string): ExtendOutcome {
  return refuseUnknown("extend", answer, EXTEND, path);
}

/** Validates the answer of release. @throws LockContractError */
export function validateReleaseResult(answer: ReleaseOutcome, path: string): ReleaseOutcome {
  return refuseUnknown("release", answer, RELEASE, path);
}

/** The call duration that the lock measured itself, if any, as an event's `detail`. */
export const readReportedDuration = ({ tookNs }: { tookNs?: number | undefined }): { tookNs: number } | undefined =>
  Number.isSafeInteger(tookNs) ? { tookNs: tookNs! } : undefined;

/**
 * The error message of an extend or release result. A lock may always include the field, and leave it empty on success.
 */
export function readErrorOfLockResult(answer: ExtendOutcome | ReleaseOutcome): string | undefined {
  if (!("error" in answer)) return undefined;
  const hasFailed = ["failed", "unknown"].includes(answer.outcome);
  return hasFailed || answer.error ? messageOf(answer.error) : undefined;
}

/** Validates the argument with which a lock calls its `onLost` listener. @throws LockContractError */
export function validateLockLostNotice(notice: Parameters<LostListener>[0], path: string): Parameters<LostListener>[0] {
  if (typeof notice?.key === "string" && typeof notice.token === "string") return notice;
  throw new LockContractError(
    `${path} called the onLost listener with ${shown(notice)}; the argument must be { key, token, reason }`,
  );
}

/** Calls a function of the user that should return a promise, but may throw or return a plain value. */
export function callAsPromise<Value>(call: () => Promise<Value>): Promise<Value> {
  try {
    return Promise.resolve(call());
  } catch (error) {
    return Promise.reject(error);
  }
}

function refuseUnknown<Answer extends { outcome: string }>(
  name: string,
  answer: Answer,
  known: readonly string[],
  path: string,
): Answer {
  if (known.includes((answer as Answer | null | undefined)?.outcome as string)) return answer;
  const wanted = known.map((word) => `"${word}"`).join(" | ");
  throw new LockContractError(`${name}() in ${path} returned ${shown(answer)}; it must return { outcome: ${wanted} }`);
}

function shown(answer: unknown): string {
  if (typeof answer === "function") return "a function";
  const text = typeof answer === "object" ? safeJson(answer) : String(answer);
  return text.length > 100 ? `${text.slice(0, 100)}…` : text;
}

function safeJson(value: unknown): string {
  return tryOr(() => JSON.stringify(value) ?? String(value), "an object");
}
