// The stub for hosts that the user has not stubbed: what it answers, and which of its calls are effects.
import type { ReceivedCall } from "../../contracts/app-scenario.ts";

/** The names under which the default stubs are routed. No host can have them. */
export const ANY_WEB_HOST = "*";
export const ANY_MAIL_HOST = "*mail";

/** The fields by which common SDKs recognize a success or a token. The values are constant, so that stored copies compare equal. */
const SUCCESS = { id: "stub", ok: true, success: true };
const TOKEN = { access_token: "stub", token: "stub", token_type: "Bearer", expires_in: 3_600 };

const MONITORING_HOST =
  /(^|\.)(sentry\.io|datadoghq\.(com|eu)|newrelic\.com|posthog\.com|logtail\.com|honeycomb\.io|bugsnag\.com|rollbar\.com)$/;

const isTokenRequest = ({ url, body }: Pick<ReceivedCall, "url" | "body">): boolean =>
  /\/(access_?)?token\/?$/i.test(new URL(url).pathname) || /(^|[&"])grant_type[="]/.test(body);

const isGraphqlQuery = (body: string): boolean =>
  /"query": ?"(\s|\\n)*(query\b|\{)/.test(body) && !/\bmutation\b/.test(body);

/** Whether an HTTP call changes nothing that a job's author cares about, despite its method. */
export const isIncidental = (call: ReceivedCall): boolean =>
  call.method !== "MAIL" &&
  (isTokenRequest(call) || isGraphqlQuery(call.body) || MONITORING_HOST.test(new URL(call.url).hostname));

export async function answerWithSuccess(request: Request): Promise<Response> {
  const [{ url }, body] = [request, await request.text()];
  // The query protocol of AWS, which SES and SNS use, expects XML that is named after the action.
  const action = new URL(url).hostname.endsWith(".amazonaws.com") && /(?:^|&)Action=(\w+)/.exec(body)?.[1];
  if (!action) return Response.json(isTokenRequest({ url, body }) ? { ...SUCCESS, ...TOKEN } : SUCCESS);
  const xml = `<${action}Response><${action}Result><MessageId>stub</MessageId></${action}Result></${action}Response>`;
  return new Response(xml, { headers: { "content-type": "text/xml" } });
}
