// Names the calls that stubs receive, and reads their content.
import type { ReceivedCall } from "../../contracts/app-scenario.ts";
import { normalizeUrlPath } from "../../core/secrets.ts";
import { registerDataSecrets } from "../../core/seen-secrets.ts";
import { parseBody, type Row } from "../data/outcome.ts";

export const isMail = ({ method }: ReceivedCall): boolean => method === "MAIL";

export const isReadOnly = ({ method }: ReceivedCall): boolean => /^(GET|HEAD|OPTIONS)$/.test(method);

/** The name under which calls are compared and can be ignored. All emails share one. */
export const formatRoute = (call: ReceivedCall): string =>
  isMail(call) ? "mail" : `${call.method} ${new URL(call.url).host}${normalizeUrlPath(new URL(call.url).pathname)}`;

/** Such as `POST api.resend.com/emails` or `mail to ann@example.com`. */
export const nameCall = (call: ReceivedCall): string =>
  isMail(call) ? `mail to ${new URL(call.url).pathname}` : formatRoute(call);

/** Reverses `nameCall` for an HTTP call. Undefined for an email. */
export function parseCallName(name: string): { method: string; host: string; path: string } | undefined {
  const [, method, host = "", path = ""] = /^([A-Z]+) ([^/:]+)[^/]*(.*)/.exec(name) ?? [];
  return method === undefined ? undefined : { method, host, path };
}

/** Reads a form's fields. A field that occurs several times, such as a recipient, becomes a list. */
function readForm(text: string): Row {
  const form = new URLSearchParams(text);
  return Object.fromEntries(
    [...form.keys()].map((name) => [name, form.getAll(name).length > 1 ? form.getAll(name) : form.get(name)]),
  );
}

/**
 * Parses a call's body, without what may differ between two encodings of one request, such as a random multipart
 * boundary.
 */
export function readBody({ headers, body }: ReceivedCall): unknown {
  const type = headers["content-type"] ?? "";
  const boundary = /boundary="?([^";]+)/.exec(type)?.[1];
  if (type.includes("x-www-form-urlencoded")) return registerDataSecrets(readForm(body));
  return registerDataSecrets(parseBody(boundary ? body.replaceAll(boundary, "") : body));
}

/** The top-level fields of a JSON or form body. */
export const readFields = (call: ReceivedCall): Row => Object(readBody(call));

/** What a call asks for, in a form that can be compared by value. */
export function readContent(call: ReceivedCall): Row {
  const url = new URL(call.url);
  url.searchParams.sort();
  return isMail(call)
    ? { to: url.pathname, subject: call.headers.subject ?? "", body: call.body }
    : { path: url.pathname + url.search, body: readBody(call) };
}
