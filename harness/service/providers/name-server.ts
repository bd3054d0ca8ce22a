// The DNS server of a private network. It leads programs in any language to the default stubs, even if they ignore
// HTTP_PROXY, as SMTP clients do.

import { createSocket, type Socket } from "node:dgram";
import dns from "dns-packet";
import { tryOr } from "../../core/try-or.ts";
import { NAME_SERVER_ADDRESS, STUB_ADDRESS } from "../../sandbox/private-network.ts";

const DNS_PORT = 53;

/**
 * Answers an A query with the stubs' address, and any other query with no records.
 * @throws Error if the query is malformed
 */
function answerQuery(query: Buffer, onLookup: (host: string) => void): Buffer {
  const { id, questions = [] } = dns.decode(query);
  const answers = questions.flatMap(({ type, name }) => (type === "A" ? { type, name, data: STUB_ADDRESS } : []));
  for (const { name } of answers) onLookup(name);
  return dns.encode({
    type: "response",
    id,
    flags: dns.RECURSION_DESIRED | dns.RECURSION_AVAILABLE,
    questions,
    answers,
  });
}

/** If the port cannot be bound, names stay unresolvable, and the job fails with its own error. */
export function startNameServer(onLookup: (host: string) => void): Socket {
  const server = createSocket("udp4", (query, { port, address }) => {
    const response = tryOr(() => answerQuery(query, onLookup), undefined);
    if (response) server.send(response, port, address);
  });
  return server
    .on("error", () => {})
    .bind(DNS_PORT, NAME_SERVER_ADDRESS)
    .unref();
}
