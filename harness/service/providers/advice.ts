// Says how to keep a call from taking effect twice, according to the table of providers.

import { redactAndTruncate } from "../../core/secrets.ts";
import { joinWithAnd } from "../../core/words.ts";
import { parseCallName } from "./calls.ts";
import { findProvider, listKeyRules } from "./providers.ts";

/** The file to copy for a lock and a marker, in the store that the worker already uses. */
export const nameOnceFile = (usesPostgres: boolean): string =>
  `holdfast/examples/once/once-${usesPostgres ? "postgres" : "redis"}.mjs`;

const PLAIN_SMTP = "Plain SMTP does not recognize a repeated mail";

export const REUSED_KEY_FIX =
  "Send the same content with each retry, so take times and random values from the job's data. Give each different call its own key.";

const MAX_SHOWN_KEYS = 4;
const MAX_KEY_LENGTH = 80;

export function describeChangedKeys(keys: readonly string[]): string {
  const shown = keys.slice(0, MAX_SHOWN_KEYS).map((key) => `"${redactAndTruncate(key, MAX_KEY_LENGTH)}"`);
  return `The calls had different idempotency keys: ${joinWithAnd(shown)}.`;
}

/** The fix for a call that was repeated with another key. A user of Stripe's SDK may not know that it sends one. */
export const adviseOnChangedKeys = (keys: readonly string[]): string =>
  keys.every((key) => key.startsWith("stripe-node-retry-"))
    ? "Stripe's SDK generated these keys. Pass your own `idempotencyKey`, which names the work. Keep it the same in each attempt."
    : "Derive the key only from the work, such as an order's id. Keep it the same in each attempt.";

/**
 * What the table knows about the call with this name. `keyAdvice` is undefined if its route is known to have no key.
 */
function lookUp(name: string): { provider: string; keyAdvice: string | undefined } | undefined {
  const { host = "", path = "" } = parseCallName(name) ?? {};
  const provider = findProvider(host);
  const [rule] = provider ? listKeyRules(provider, path) : [];
  const keyAdvice = rule?.advice && `${rule.advice} Keep it the same in each attempt.`;
  return provider && (keyAdvice || provider.keylessPaths?.test(path))
    ? { provider: provider.name, keyAdvice }
    : undefined;
}

const findProviderName = (name: string): string | undefined => findProvider(parseCallName(name)?.host ?? "")?.name;

/** The provider's name for a report, such as `Resend`. @param names the calls, which may go to several providers */
export function nameProvider(names: readonly string[]): string {
  const [only, other] = new Set(
    names.map((name) => findProviderName(name) ?? (parseCallName(name) ? "the provider" : "the mail server")),
  );
  return only !== undefined && other === undefined ? only : "a provider";
}

/** The fix for a call that a redelivery repeats. @param name undefined if only an effect option saw the call */
export function adviseOnRepeat(name: string | undefined, usesPostgres = false): string {
  const useMarker = `keep a "done" marker: copy once(name, work) from ${nameOnceFile(usesPostgres)}`;
  if (name === undefined)
    return `If the provider honours idempotency keys, send one that names the work. Otherwise, ${useMarker}.`;
  const [call, known] = [parseCallName(name), lookUp(name)];
  if (!call) return `${PLAIN_SMTP}, so ${useMarker}. Resend's server honours a Resend-Idempotency-Key mail header.`;
  if (known) return known.keyAdvice ?? `${known.provider} has no idempotency key for this call, so ${useMarker}.`;
  return `If ${call.host} honours idempotency keys, send one that names the work. Otherwise, ${useMarker}.`;
}

/** Whether anything prevents the repeat of a call whose outcome the worker could not learn or record, and how. */
export function adviseOnCallInFlight(name: string): string {
  const [call, known] = [parseCallName(name), lookUp(name)];
  if (!call) return `${PLAIN_SMTP}, so only a provider with idempotency keys can prevent that, such as Resend.`;
  if (!known) return `An idempotency key prevents that, if ${call.host} honours one.`;
  if (known.keyAdvice) return known.keyAdvice;
  return `${known.provider} has no idempotency key for this call, so no worker can prevent that.`;
}

/** The line that exempts a POST which only reads. Empty if the calls are known to send something. */
export function suggestReadOnly(names: readonly string[]): string[] {
  const mayRead = (name: string) => name.startsWith("POST ") && (findProviderName(name) ?? "OpenAI") === "OpenAI";
  const routes = [...new Set(names.filter(mayRead))];
  if (routes.length === 0) return [];
  return [
    `If ${routes.length > 1 ? "a call" : "that call"} only reads or logs, pass --scenario a file with: export default { ignore: ${JSON.stringify(routes)} }`,
  ];
}
