// Preserves the headers of a recorded request for its replay with `fetch`.
import type { IncomingMessage } from "node:http";

/** The headers that are dropped from a replayed request, because `fetch` sets them itself or rejects them. */
const CONNECTION_HEADERS =
  /^(connection|keep-alive|content-length|transfer-encoding|accept-encoding|upgrade|http2-settings|expect)$/;
/** Carries the recorded Host header to the recording proxy, because `fetch` overwrites Host. */
const RECORDED_HOST = "x-holdfast-host";

export const listHeaders = ({ headers }: IncomingMessage): [string, string][] =>
  Object.entries(headers)
    .filter(([name]) => !CONNECTION_HEADERS.test(name))
    .map(([name, value]) => [name === "host" ? RECORDED_HOST : name, String(value)]);

/**
 * Gives a replayed request its recorded Host header. A service may use the host to select a tenant or to verify a
 * signed URL.
 */
export function restoreRecordedHost({ headers }: IncomingMessage): undefined {
  const host = headers[RECORDED_HOST];
  if (typeof host === "string") headers.host = host;
  delete headers[RECORDED_HOST];
}
