import { appendFileSync } from "node:fs";
import http, { type IncomingMessage, type ServerResponse } from "node:http";
import type { ForwardingLogEntry, ForwardSettings } from "./settings.ts";

// Keep the original `http.request`, because libraries such as nock replace it later.
const { request: sendRequest } = http;
const loggedLines = new Set<string>();

/** Proxies a test's request to the service that Holdfast started, and pipes the response back. */
export function forward({ baseUrl }: ForwardSettings, request: IncomingMessage, response: ServerResponse): void {
  const { method, url: path, headers } = request;
  const onward = sendRequest(baseUrl, { method, path, headers, agent: false }, (answer) => {
    const { connection: _, "keep-alive": __, "transfer-encoding": ___, ...own } = answer.headers;
    response.writeHead(answer.statusCode!, own);
    answer.on("error", (error) => response.destroy(error)).pipe(response);
  });
  onward.on("error", (error) => response.destroy(error));
  response.once("close", () => onward.destroy());
  request.pipe(onward);
}

/** Appends an event to the notes file that Holdfast reads after the tests. Duplicates are skipped. */
export function logForwarding({ notesFile }: ForwardSettings, kind: ForwardingLogEntry["kind"], subject: string): void {
  const line = `${JSON.stringify({ kind, subject } satisfies ForwardingLogEntry)}\n`;
  if (loggedLines.has(line)) return;
  loggedLines.add(line);
  try {
    appendFileSync(notesFile, line);
  } catch {
    // Ignore the error, which must not fail a user's test. Either the run is over, or the tests have mocked the file
    // system.
  }
}
