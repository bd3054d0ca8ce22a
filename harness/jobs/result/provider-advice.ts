// Words the fixes and limits that depend on a job's providers.
import { formatDurationMs } from "../../core/config/units.ts";
import type { AppResult, CrashStep } from "../../results/app-schema.ts";
import { assumeHarmless } from "../../service/assumptions.ts";
import {
  adviseOnCallInFlight,
  adviseOnChangedKeys,
  describeChangedKeys,
  nameProvider,
  REUSED_KEY_FIX,
  suggestReadOnly,
} from "../../service/providers/advice.ts";
import { formatJobTitle, HARMS } from "../findings.ts";
import type { FailedStep } from "./crash-steps.ts";

const RECORD_PROGRESS =
  'Give each call its own idempotency key, or set a "done" marker after each, so that a retry skips the calls that succeeded.';
const FALL_BACK_AFTER_REFUSAL =
  "Fall back only after a reply that proves a refusal. Without a reply, retry the same call with the same key.";
const RETRY_CONFLICT =
  "Treat 409 like a 5xx status: the first call may still succeed, so throw an error that the queue retries.";
const CHECK_FAILED_ENTRIES = "Check the reply's `Failed` list, and resend only its entries.";
const RETRY_RATE_LIMIT = "Treat 429 like a 5xx status: throw an error that the queue retries.";

/** The names of the calls that a step lost or repeated. An effect whose name varies between runs has none. */
export const listAffectedCalls = ({ affected = [] }: CrashStep): string[] =>
  affected.flatMap((subject) => /^the effect "(.*)"$/.exec(subject)?.[1] ?? []);

/** The situation in which the job's providers refuse its calls, such as `Resend refuses with 503, then with 429`. */
export const describeRefusals = (calls: readonly string[]): string =>
  `${nameProvider(calls)} refuses with ${calls.length > 0 && calls.every((call) => call.startsWith("mail to ")) ? 451 : "503, then with 429"}`;

/** Whether the job stored something after a call and before the fault, which may be the marker for that call. */
function recordsProgress({ timeline = [] }: CrashStep): boolean {
  const faultAt = timeline.findIndex(({ kind, fault }) => kind === "fault" || fault);
  const callAt = timeline.findIndex(({ text }) => /^(POST|PUT|PATCH) /.test(text));
  return (
    callAt >= 0 && timeline.slice(callAt, faultAt).some(({ text }) => /^(SET|SADD|HSET|INSERT|UPDATE)/i.test(text))
  );
}

/** The fix for a step that failed because of how the job calls its providers. Undefined if the cause lies elsewhere. */
export function adviseOnCalls(step: FailedStep): string | undefined {
  const { outcome, refusal, repeatsEarlierCalls, differences = [] } = step;
  if (outcome === "key reused") return REUSED_KEY_FIX;
  if (step.hasFallenBack) return FALL_BACK_AFTER_REFUSAL;
  if (step.keyWindowMs)
    return `Make the queue return a dead worker's job within ${formatDurationMs(step.keyWindowMs)}.`;
  if (refusal === 409 && outcome !== "repeated" && step.ending?.state !== "failed") return RETRY_CONFLICT;
  if (refusal === 200) return CHECK_FAILED_ENTRIES;
  // A rate limit is injected only after the job has survived a 503.
  if (refusal === 429 && outcome !== "repeated" && outcome !== "wrong content" && step.ending?.state !== "retried")
    return RETRY_RATE_LIMIT;
  if (outcome !== "repeated") return undefined;
  if (step.changedKeys) return adviseOnChangedKeys(step.changedKeys);
  if (repeatsEarlierCalls) return recordsProgress(step) ? undefined : RECORD_PROGRESS;
  const [call] = listAffectedCalls(step);
  return call === undefined || differences.length > 0 ? undefined : adviseOnCallInFlight(call);
}

/** Explains work that was done twice although no call was simply repeated without a key. */
export function explainRepeatedCall(step: CrashStep): string[] {
  const { after, hasFallenBack, extraCalls = [], keyWindowMs, changedKeys } = step;
  if (keyWindowMs)
    return [`The repeat had the same key, which its provider forgets after ${formatDurationMs(keyWindowMs)}.`];
  if (changedKeys) return [describeChangedKeys(changedKeys)];
  if (!hasFallenBack) return [];
  const options = extraCalls.map((call) => assumeHarmless(call).override).join(" ");
  return [
    `${after} was accepted, and the job also sent ${extraCalls.join(" and ")}.`,
    `If that is harmless, add ${options}`,
  ];
}

/** Says how to tell Holdfast that a repeated call or a changed field is harmless. */
export function suggestExemptions(step: CrashStep): string[] {
  const fields = (step.differences ?? []).map(({ field }) => field);
  if (step.outcome === "wrong content" && fields.length > 0)
    return [
      `If that field may differ, as a count of attempts does, pass --scenario a file with: export default { ignore: ${JSON.stringify([...new Set(fields)])} }`,
    ];
  return step.outcome === "repeated" ? suggestReadOnly(listAffectedCalls(step)) : [];
}

/** The finding for a job that reuses a key in its first run. */
export function explainHarmWithoutFault(
  harm: "key reused" | "repeated",
  evidence: string,
): Pick<AppResult["findings"][number], "check" | "class" | "message" | "story"> {
  const { text: _, ...kind } = HARMS[harm];
  const fix =
    harm === "repeated"
      ? "Fix that error. Every retry runs the whole job again, so also make its call idempotent."
      : REUSED_KEY_FIX;
  const story = { timeline: [], notes: [evidence], fix };
  return { ...kind, message: `${formatJobTitle(harm, undefined)}.`, story };
}

/** Explains the repeat of a call in flight, which does not fail the run. */
export const describeCallInFlight = (call: string): string =>
  `${call.startsWith("mail to ") ? "A mail" : call} is repeated if its reply is lost, or the worker dies before it records the call. ${adviseOnCallInFlight(call)}`;
