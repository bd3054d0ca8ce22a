// Finds a call's idempotency key: by the user's stub, else by the table of providers, else by the common headers.
//
// An unknown host with the Idempotency-Key header is assumed to follow Stripe's API v1: a key is valid for one request
// on the whole host, and even errors are replayed. Other keys are scoped to an endpoint, and only successes are
// replayed.
import { isDeepStrictEqual } from "node:util";
import type { ProviderOptions, ReceivedCall } from "../../contracts/app-scenario.ts";
import { readIdempotencyKey } from "../../core/idempotency.ts";
import { formatRoute, isMail, isReadOnly, readContent } from "./calls.ts";
import { findProvider, type KeyRule, listKeyRules, RESEND_MAIL_KEY, rejectReusedKey } from "./providers.ts";

export interface IdempotencyKey extends Omit<KeyRule, "read" | "advice" | "explainInvalid"> {
  /** Why the provider rejects this key. */
  defect?: string | undefined;
  /** The key, prefixed with the host or endpoint within which it must be unique. */
  id: string;
  /** The key as the call sent it. Absent if the call's URL serves as its key. */
  value?: string | undefined;
  /** The host, or `mail`, if neither the table nor the user says that it honours the key. */
  assumedHost?: string;
}

type Rule = Omit<KeyRule, "advice"> & Pick<IdempotencyKey, "assumedHost">;

/**
 * HTTP statuses that reject a request before it executes. A stub does not cache these for an idempotency key, so a
 * retry is executed.
 */
const UNCACHED_HTTP_STATUSES = [401, 409, 429, 502, 503, 504];

/** Whether a retry with this key gets the response again, instead of being executed. */
export async function isReplayed({ followsStripe }: IdempotencyKey, response: Response): Promise<boolean> {
  if (!followsStripe) return response.status < 400;
  // Stripe also saves a 400, unless parameter validation caused it. Those errors have codes such as
  // `parameter_missing`.
  if (response.status === 400) return !/"code":\s*"parameters?_/.test(await response.clone().text());
  return !UNCACHED_HTTP_STATUSES.includes(response.status);
}

function listRules(call: ReceivedCall, host: string, { idempotencyKey }: ProviderOptions): Rule[] {
  if (idempotencyKey) {
    const read = () => {
      const value = idempotencyKey(call);
      if (value && typeof value === "object")
        throw new TypeError("idempotencyKey() must return a string, and cannot be async");
      return value;
    };
    return [{ read, ...(!isMail(call) && { rejectChange: rejectReusedKey }) }];
  }
  const provider = findProvider(host);
  if (provider && isMail(call)) return provider.mailKey ? [provider.mailKey] : [];
  const { pathname } = new URL(call.url);
  const known = provider ? listKeyRules(provider, pathname).filter((rule) => rule.appliesTo?.(call) ?? true) : [];
  if (known.length > 0 || provider?.keylessPaths?.test(pathname)) return known;
  if (isMail(call)) return [{ ...RESEND_MAIL_KEY, assumedHost: "mail" }];
  return [
    // A known provider's other routes may take its usual key.
    ...(provider?.keys ?? []).map(({ read }) => ({ read, assumedHost: host })),
    {
      read: ({ headers }) => readIdempotencyKey(headers),
      assumedHost: host,
      ...("idempotency-key" in call.headers && { followsStripe: true, rejectChange: rejectReusedKey }),
    },
  ];
}

/** @param host the host's name, which an email does not contain */
export function findIdempotencyKey(
  call: ReceivedCall,
  host: string,
  stub: ProviderOptions,
): IdempotencyKey | undefined {
  const found = isReadOnly(call) ? undefined : listRules(call, host, stub).find(({ read }) => read(call));
  if (!found) return undefined;
  const { read, rejectChange, explainInvalid, ...rule } = found;
  const rejectsChange = stub.rejectsChangedParameters ?? rejectChange !== undefined;
  return {
    ...rule,
    defect: explainInvalid?.(String(read(call)), call),
    ...(rejectsChange && { rejectChange: rejectChange ?? rejectReusedKey }),
    value: rule.overwrites ? undefined : String(read(call)),
    id: `${rule.followsStripe ? new URL(call.url).host : formatRoute(call)} ${read(call)}`,
  };
}

/**
 * Whether a key function looks for a key in this call. `() => undefined` does not, and so declares that the provider
 * has none.
 */
function looksForKey(idempotencyKey: NonNullable<ProviderOptions["idempotencyKey"]>, call: ReceivedCall): boolean {
  let hasLooked = false;
  const get = (_: ReceivedCall, field: string | symbol) => {
    hasLooked ||= field === "headers" || field === "body";
    return Reflect.get(call, field);
  };
  return Boolean(idempotencyKey(new Proxy(call, { get }))) || hasLooked;
}

/** Whether the table or the user says that this call's route has idempotency keys, even if the call carries none. */
export const acceptsKeys = (call: ReceivedCall, host: string, stub: ProviderOptions): boolean =>
  stub.idempotencyKey
    ? looksForKey(stub.idempotencyKey, call)
    : listRules(call, host, stub).some(({ assumedHost }) => assumedHost === undefined);

/** Whether a provider still knows the key of an earlier call. The times are by the moved clock. */
export const remembersKey = (
  { providerKey, atMs = 0 }: { providerKey?: IdempotencyKey | undefined; atMs?: number },
  nowMs = 0,
): boolean => nowMs - atMs <= (providerKey?.windowMs ?? Number.POSITIVE_INFINITY);

/** PUT and DELETE are idempotent by definition (RFC 9110), so their URL serves as a key. */
export const findImplicitKey = ({ method, url }: ReceivedCall): IdempotencyKey | undefined =>
  /^(PUT|DELETE)$/.test(method) ? { id: `${method} ${url}`, overwrites: true } : undefined;

export const haveSameParameters = (one: ReceivedCall, other: ReceivedCall): boolean =>
  one.method === other.method && isDeepStrictEqual(readContent(one), readContent(other));

/**
 * The error with which the provider answers a call whose key it knows from `first`. Undefined if it reports a success.
 */
export const rejectKnownKey = (key: IdempotencyKey, call: ReceivedCall, first: ReceivedCall): Response | undefined =>
  key.rejectRepeat?.(call, first) ?? (haveSameParameters(first, call) ? undefined : key.rejectChange?.());

export const describeReusedKey = (endpoint: string): string =>
  `${endpoint} was rejected, because its idempotency key had been used with different parameters. Send the same parameters with every retry, and use a new key for each new operation.`;

/** Asks the author of a scenario whether a host honours the key by which its stub has dropped a repeated call. */
export const askForKeyRule = (host: string): string =>
  `The run passes only if ${host} honours idempotency keys, and many providers ignore them. If it does, declare that under \`services\` in the --scenario file:\n  "${host}": { answer: YOUR_STUB, idempotencyKey: (call) => call.headers["${host === "mail" ? "resend-" : ""}idempotency-key"] }`;
