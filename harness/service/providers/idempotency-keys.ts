// How a stub treats idempotency keys.
//
// With the Idempotency-Key header, it follows Stripe's API v1: a key is valid for one request on the whole host, and even errors are replayed.
// Other keys are scoped to an endpoint, and only successes are replayed. Square rejects changed parameters, and PayPal returns the first result.
import { isDeepStrictEqual } from "node:util";
import type { ReceivedCall, StubOptions } from "../../contracts/app-scenario.ts";
import { readIdempotencyKey } from "../../core/idempotency.ts";
import { normalizeUrlPath } from "../../core/secrets.ts";
import type { Assumption } from "../../verdict/property.ts";
import { parseBody } from "../data/outcome.ts";

export interface IdempotencyKey {
  /** The key, prefixed with the host or endpoint within which it must be unique. */
  id: string;
  /** True: the stub's own function found the key. */
  isDeclared: boolean;
  rejectsChangedParameters: boolean;
  /** Whether a retry gets this response again, instead of being executed. */
  replays(response: Response): Promise<boolean>;
}

/** HTTP statuses that reject a request before it executes. A stub does not cache these for an idempotency key, so a retry is executed. */
const UNCACHED_HTTP_STATUSES = [401, 409, 429, 502, 503, 504];

/** Stripe also saves a 400, unless parameter validation caused it. Those errors have codes such as `parameter_missing`. */
async function hasBegunExecution(response: Response): Promise<boolean> {
  if (response.status === 400) return !/"code":\s*"parameters?_/.test(await response.clone().text());
  return !UNCACHED_HTTP_STATUSES.includes(response.status);
}

export const isReadOnly = ({ method }: ReceivedCall): boolean => /^(GET|HEAD|OPTIONS)$/.test(method);

export const formatRoute = ({ method, url }: ReceivedCall): string =>
  `${method} ${new URL(url).host}${normalizeUrlPath(new URL(url).pathname)}`;

export function findIdempotencyKey(call: ReceivedCall, stub: StubOptions): IdempotencyKey | undefined {
  if (isReadOnly(call)) return undefined;
  const value = stub.idempotencyKey ? stub.idempotencyKey(call) : readIdempotencyKey(call.headers);
  if (!value) return undefined;
  if (typeof value === "object") throw new TypeError("idempotencyKey() must return a string, and cannot be async");
  const followsStripe = !stub.idempotencyKey && "idempotency-key" in call.headers;
  return {
    id: `${followsStripe ? new URL(call.url).host : formatRoute(call)} ${value}`,
    isDeclared: stub.idempotencyKey !== undefined,
    rejectsChangedParameters: stub.rejectsChangedParameters ?? (followsStripe || stub.idempotencyKey !== undefined),
    replays: async (response) => (followsStripe ? await hasBegunExecution(response) : response.status < 400),
  };
}

/** PUT and DELETE are idempotent by definition (RFC 9110), so their URL serves as a key. */
export const findImplicitKey = ({ method, url }: ReceivedCall): IdempotencyKey | undefined =>
  /^(PUT|DELETE)$/.test(method)
    ? { id: `${method} ${url}`, isDeclared: true, rejectsChangedParameters: false, replays: async ({ ok }) => ok }
    : undefined;

export const haveSameParameters = (one: ReceivedCall, other: ReceivedCall): boolean =>
  isDeepStrictEqual(readParameters(one), readParameters(other));

/** Extracts a call's parameters for comparison. Ignores what may differ between two encodings of one request: the order of fields, and a random multipart boundary. */
function readParameters({ method, url, headers, body }: ReceivedCall): unknown[] {
  const { pathname, searchParams } = new URL(url);
  const type = headers["content-type"] ?? "";
  const boundary = /boundary="?([^";]+)/.exec(type)?.[1];
  const form = type.includes("x-www-form-urlencoded") ? new URLSearchParams(body) : undefined;
  searchParams.sort();
  form?.sort();
  return [
    method,
    pathname,
    String(searchParams),
    form?.toString() ?? parseBody(boundary ? body.replaceAll(boundary, "") : body),
  ];
}

/** Builds the response to a reused idempotency key. The error has both Stripe's and Square's fields, so that either SDK recognises it. */
export function rejectReusedKey(): Response {
  const message = "This idempotency key was already used with different parameters.";
  const error = { type: "idempotency_error", message };
  const errors = [{ category: "INVALID_REQUEST_ERROR", code: "IDEMPOTENCY_KEY_REUSED", detail: message }];
  return Response.json({ error, errors }, { status: 400 });
}

export const describeReusedKey = (endpoint: string): string =>
  `${endpoint} got status 400, because its idempotency key had been used with different parameters. Send the same parameters with every retry, and use a new key for each new operation.`;

export const assumeIdempotent = (host: string): Assumption => ({
  name: `idempotency keys of ${host}`,
  message: `${host} honours idempotency keys, so a repeated call counted once. Many providers ignore them.`,
  override: "give its stub in --scenario an idempotencyKey(call) that returns undefined if the provider ignores keys",
});
