// The stub for hosts that the user has not stubbed: what it answers, and which of its calls are effects.
import type { ReceivedCall } from "../../contracts/app-scenario.ts";
import { isMail, isReadOnly } from "./calls.ts";
import { findProvider } from "./providers.ts";
import { makeId, readAwsAction, replyAsAws } from "./replies.ts";

/** The names under which the default stubs are routed. No host can have them. */
export const ANY_WEB_HOST = "*";
export const ANY_MAIL_HOST = "*mail";

/** The fields by which common SDKs recognize a success or a token. */
const SUCCESS = { ok: true, success: true };
const TOKEN = { access_token: "stub", token: "stub", token_type: "Bearer", expires_in: 3_600 };

const MONITORING_HOST =
  /(^|\.)(sentry\.io|datadoghq\.(com|eu)|newrelic\.com|posthog\.com|logtail\.com|honeycomb\.io|bugsnag\.com|rollbar\.com|hc-ping\.com|cronitor\.link|nosnch\.in)$/;

const isTokenRequest = ({ url, body }: Pick<ReceivedCall, "url" | "body">): boolean =>
  /\/(access_?)?token\/?$/i.test(new URL(url).pathname) || /(^|[&"])grant_type[="]/.test(body);

const isGraphqlQuery = (body: string): boolean =>
  /"query": ?"(\s|\\n)*(query\b|\{)/.test(body) && !/\bmutation\b/.test(body);

/** Whether an HTTP call changes nothing that a job's author cares about, despite its method. */
export function isIncidental(call: ReceivedCall): boolean {
  if (isMail(call)) return false;
  const { hostname } = new URL(call.url);
  const isRead = isGraphqlQuery(call.body) || findProvider(hostname)?.isRead?.(call);
  return isRead || isTokenRequest(call) || MONITORING_HOST.test(hostname);
}

/** Whether a GET request goes to a host of which nothing is known. Some, such as SMS gateways, act on one. */
export const mayBeEffect = (call: ReceivedCall): boolean =>
  call.method === "GET" && !findProvider(new URL(call.url).hostname) && !isIncidental(call);

export function answerWithSuccess(call: ReceivedCall): Response {
  const { hostname } = new URL(call.url);
  const success = { id: makeId(call), ...SUCCESS };
  if (isTokenRequest(call)) return Response.json({ ...success, ...TOKEN });
  const provider = isReadOnly(call) ? undefined : findProvider(hostname);
  if (provider) return provider.reply(call);
  const isAwsQuery = hostname.endsWith(".amazonaws.com") && !("x-amz-target" in call.headers) && readAwsAction(call);
  return isAwsQuery ? replyAsAws(call) : Response.json(success);
}

/**
 * The reply to a batch whose last entry failed. Undefined unless the call is a batch, and its provider reports failures
 * that way.
 */
export const refuseEntries = (call: ReceivedCall): Response | undefined =>
  findProvider(new URL(call.url).hostname)?.refuseEntries?.(call);

/** Refuses a call for now. The default body has the fields in which common SDKs look for an error. */
export function refuse(call: ReceivedCall, status: 429 | 503): Response {
  const message = status === 429 ? "Too Many Requests" : "Service Unavailable";
  const response =
    findProvider(new URL(call.url).hostname)?.refuse?.(call, status) ??
    Response.json({ error: { message }, message }, { status });
  if (status === 429) response.headers.set("retry-after", "1");
  return response;
}
