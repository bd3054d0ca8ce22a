// Words the fixes and limits that depend on a job's providers.
import type { AppResult, CrashStep } from "../../results/app-schema.ts";
import { adviseOnCallInFlight, nameProvider, REUSED_KEY_FIX, suggestReadOnly } from "../../service/providers/advice.ts";
import { formatJobTitle, HARMS } from "../findings.ts";

const RECORD_PROGRESS =
  'Give each call its own idempotency key, or set a "done" marker after each, so that a retry skips the calls that succeeded.';
const RETRY_RATE_LIMIT = "Treat 429 like a 5xx status: throw an error that the queue retries.";
const KEEP_INPUT =
  "Keep what the call is built from until the call has succeeded, so that a retry sends the same content.";

/** The names of the calls that a step lost or repeated. An effect whose name varies between runs has none. */
export const listAffectedCalls = ({ affected = [] }: CrashStep): string[] =>
  affected.flatMap((subject) => /^the effect "(.*)"$/.exec(subject)?.[1] ?? []);

/** The situation in which the job's providers refuse its calls, such as `Resend refuses with 503, then with 429`. */
export const describeRefusals = (calls: readonly string[]): string =>
  `${nameProvider(calls)} refuses with ${calls.length > 0 && calls.every((call) => call.startsWith("mail to ")) ? 451 : "503, then with 429"}`;

/** The fix for a step that failed because of how the job calls its providers. Undefined if the cause lies elsewhere. */
export function adviseOnCalls(step: CrashStep): string | undefined {
  const { outcome, refusal, repeatsEarlierCalls, differences = [] } = step;
  if (outcome === "key reused") return REUSED_KEY_FIX;
  if (outcome === "wrong content") return KEEP_INPUT;
  // A rate limit is injected only after the job has survived a 503.
  if (refusal === 429 && outcome !== "repeated") return RETRY_RATE_LIMIT;
  if (outcome !== "repeated") return undefined;
  if (repeatsEarlierCalls) return RECORD_PROGRESS;
  const [call] = listAffectedCalls(step);
  return call === undefined || differences.length > 0 ? undefined : adviseOnCallInFlight(call);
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
