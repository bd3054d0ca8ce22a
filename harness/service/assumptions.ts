// What only the program's author can know. A run whose pass would rest on one of these is UNKNOWN until the user
// declares it.

import { shellQuote } from "../core/config/option.ts";
import { joinWithAnd } from "../core/words.ts";
import { ASSUMPTIONS_PROPERTY, type Assumption, type Property } from "../verdict/property.ts";
import { type AppPlan, listSteppedFaults } from "./plan.ts";
import { isMail } from "./providers/calls.ts";
import type { OutsideEffect } from "./providers/stubs.ts";

/**
 * The values of `--assume` that declare an assumption. Those that end in `=` are followed by a host or a call's name.
 */
export const DECLARATIONS = [
  "idempotency-keys=",
  "shared-key=",
  "harmless=",
  "fallback=",
  "read=",
  "effect=",
  "untested=",
  "throws-after-retries",
];

/** @param clause what must be true, as in `mail.example honours the key` */
const assume = (name: string, clause: string): Assumption => ({
  name,
  message: clause,
  override: `--assume ${shellQuote(name)}`,
});

export const assumeKeys = (host: string): Assumption =>
  assume(`idempotency-keys=${host}`, `${host === "mail" ? "the mail server" : host} honours the key`);

export const assumeSharedKey = (call: string): Assumption =>
  assume(`shared-key=${call}`, `two jobs need only one ${call}, whose key they share`);

/** A call of the job's error path may be an alert, or may undo the job's work, as a refund does. */
export const assumeHarmless = (call: string): Assumption => assume(`harmless=${call}`, `its extra ${call} is harmless`);

export const assumeHarmlessWrite = (table: string, fields: readonly string[] = []): Assumption =>
  assume(`harmless=write to ${table}`, `its extra write to ${joinWithAnd(fields)} is harmless`);

export const assumeRead = (call: string): Assumption =>
  assume(`read=${call}`, `${call} only reads (if it changes something, use --assume ${shellQuote(`effect=${call}`)})`);

/**
 * What must be true of work that a job repeated. Nothing, if its guarantee already allows repeats.
 * @param repeated names of `ExtraWork`, or writes to files that cannot be compared
 */
export function assumeHarmlessRepeats(repeated: readonly string[], guarantee: string | undefined): Assumption[] {
  if (guarantee === "at-least-once") return [];
  return repeated.map((work) => {
    const remedy = work.startsWith("delayed job ")
      ? " (an id that names the work, such as BullMQ's jobId, prevents it)"
      : "";
    return assume(`harmless=${work}`, `a second ${work} is harmless${remedy}`);
  });
}

export const assumeUntested = (route: string): Assumption => assume(`untested=${route}`, `${route} needs no test`);

export const assumeFallback = (call: string): Assumption =>
  assume(`fallback=${call}`, `${call} replaces the refused call`);

export const THROWS_AFTER_RETRIES = assume("throws-after-retries", "it throws when its own retries run out");

/** For jobs whose retries Holdfast chose, because it found neither a producer nor `--job-options`. */
export const assumeRetries = (options: object): Assumption => ({
  name: "job-options",
  message: "your producer sets retries",
  override: `--job-options ${shellQuote(JSON.stringify(options))}`,
});

export const isDeclared = ({ assume }: Pick<AppPlan, "assume">, { name }: Assumption): boolean =>
  assume?.[name] === true;

/** Whether a call's route has idempotency keys, by the table of providers or by the user's declaration. */
export const hasKeys = ({ call, acceptsKeys }: Partial<OutsideEffect>, plan: Pick<AppPlan, "assume">): boolean =>
  call !== undefined &&
  (acceptsKeys || isDeclared(plan, assumeKeys(isMail(call) ? "mail" : new URL(call.url).hostname)));

/** Lists each assumption that the user has not declared, once. */
export const listUndeclared = (plan: Pick<AppPlan, "assume">, assumptions: readonly Assumption[]): Assumption[] => [
  ...new Map(assumptions.filter((one) => !isDeclared(plan, one)).map((one) => [one.name, one])).values(),
];

/**
 * The property that keeps a run with these assumptions from passing. Its message ends with the options that settle all
 * of them.
 */
export function requireDeclarations(plan: Pick<AppPlan, "assume">, assumptions: readonly Assumption[]): Property[] {
  const open = listUndeclared(plan, assumptions);
  if (open.length === 0) return [];
  const clauses = joinWithAnd(open.map(({ message }) => message));
  const options = open.map(({ override }) => override).join(" ");
  const message = `The run passes only if ${clauses}. If that is true, add:\n  ${options}`;
  return [{ name: ASSUMPTIONS_PROPERTY, state: "not tested", message }];
}

/**
 * The property that keeps a run from passing beside a warning that may hide harm.
 * @param subject names the warning in `--assume`
 */
export function requireHarmless(
  plan: Pick<AppPlan, "assume">,
  subject: string,
  doubt = "The warning about this may hide harm that the run could not judge. Fix its cause.",
): Extract<Property, { state: "not tested" }>[] {
  const assumption = assumeHarmless(subject);
  if (isDeclared(plan, assumption)) return [];
  const message = `${doubt} If it is harmless, add:\n  ${assumption.override}`;
  return [{ name: subject, state: "not tested", message }];
}

const SAFE_HTTP_METHOD = /^(GET|HEAD|OPTIONS)$/;

/**
 * The property that keeps a run from passing if it submits jobs under faults, and nothing shows whether they were lost
 * or repeated.
 */
export function requireObservedEffects(plan: AppPlan): Property[] {
  const { work, effects, check, assume } = plan;
  const isReadOnly = work.from === "requests" && SAFE_HTTP_METHOD.test(work.method);
  if (effects || check !== undefined || work.from === "program" || isReadOnly || assume?.effects === false) return [];
  const [unit, trials] = [plan.http ? "request" : "job", listSteppedFaults(plan).length > 0 ? " under load" : ""];
  const message = `The run saw no effect that names its ${unit}, so it cannot detect a lost or repeated ${unit}${trials}. Name the effect with --effect, --effect-sql or --effect-http. To test only crashes, recovery and your own checks, add:\n  --assume no-effects`;
  return [{ name: "observed effects", state: "not tested", message }];
}
