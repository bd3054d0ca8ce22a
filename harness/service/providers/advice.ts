// Says how to keep a call from taking effect twice, according to the table of providers.
import { parseCallName } from "./calls.ts";
import { findProvider, listKeyRules } from "./providers.ts";

const USE_MARKER = 'check and set a "done" marker inside a lock, as in holdfast/examples/bullmq-handler';
const PLAIN_SMTP = "Plain SMTP does not recognize a repeated mail";

export const REUSED_KEY_FIX =
  "Send the same content with each retry, so take times and random values from the job's data. Give each different call its own key.";

/** What the table knows about the call with this name. `keyAdvice` is undefined if its provider has no key for it. */
function lookUp(name: string): { provider: string; keyAdvice: string | undefined } | undefined {
  const { host = "", path = "" } = parseCallName(name) ?? {};
  const provider = findProvider(host);
  return provider && { provider: provider.name, keyAdvice: listKeyRules(provider, path)[0]?.advice };
}

/** The provider's name for a report, such as `Resend`. @param names the calls, which may go to several providers */
export function nameProvider(names: readonly string[]): string {
  const [only, other] = new Set(
    names.map((name) => lookUp(name)?.provider ?? (parseCallName(name) ? "the provider" : "the mail server")),
  );
  return only !== undefined && other === undefined ? only : "a provider";
}

/** The fix for a call that a redelivery repeats. @param name undefined if only an effect option saw the call */
export function adviseOnRepeat(name: string | undefined): string {
  if (name === undefined)
    return `If the provider honours idempotency keys, send one that names the work. Otherwise, ${USE_MARKER}.`;
  const [call, known] = [parseCallName(name), lookUp(name)];
  if (!call) return `${PLAIN_SMTP}, so ${USE_MARKER}. Resend's server honours a Resend-Idempotency-Key mail header.`;
  if (known) return known.keyAdvice ?? `${known.provider} has no idempotency key for this call, so ${USE_MARKER}.`;
  return `If ${call.host} honours idempotency keys, send one that names the work. Otherwise, ${USE_MARKER}. To declare its key, pass --scenario a file with: export default { services: { "${call.host}": { idempotencyKey: (call) => call.headers["idempotency-key"] } } }`;
}

/** Whether anything prevents the repeat of a call whose outcome the worker could not learn or record, and how. */
export function adviseOnCallInFlight(name: string): string {
  const [call, known] = [parseCallName(name), lookUp(name)];
  if (!call) return `${PLAIN_SMTP}, so only a provider with idempotency keys can prevent that, such as Resend.`;
  if (!known) return `An idempotency key prevents that, if ${call.host} honours one.`;
  if (known.keyAdvice) return `${known.keyAdvice} Keep it the same in each attempt.`;
  return `${known.provider} has no idempotency key for this call, so no worker can prevent that.`;
}

/** The line that exempts a POST which only reads. Empty if the calls are known to send something. */
export function suggestReadOnly(names: readonly string[]): string[] {
  const mayRead = (name: string) => name.startsWith("POST ") && (lookUp(name)?.provider ?? "OpenAI") === "OpenAI";
  const routes = [...new Set(names.filter(mayRead))];
  if (routes.length === 0) return [];
  return [
    `If ${routes.length > 1 ? "a call" : "that call"} only reads or logs, pass --scenario a file with: export default { ignore: ${JSON.stringify(routes)} }`,
  ];
}
