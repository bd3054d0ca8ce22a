// The DNS server of a private network. It leads programs in any language to the default stubs, even if they ignore HTTP_PROXY, as SMTP clients do.
import { createSocket, type Socket } from "node:dgram";
import { STUB_ADDRESS } from "../../sandbox/namespaces.ts";

const DNS_PORT = 53;
const HEADER_BYTES = 12;
const TYPE_AND_CLASS_BYTES = 4;
const TYPE_A = 1;
/** A response without an error, from a recursive server. */
const RESPONSE_FLAGS = 0x8180;
/** An A record for the question's name, with a TTL of 0 (RFC 1035, section 4.1.3). */
const ANSWER = Buffer.from([
  0xc0,
  HEADER_BYTES,
  0,
  TYPE_A,
  0,
  1,
  0,
  0,
  0,
  0,
  0,
  4,
  ...STUB_ADDRESS.split(".").map(Number),
]);

/** Answers an A query with the stubs' address, and any other query with no records. Undefined if the query is malformed. */
function answerQuery(query: Buffer): Buffer | undefined {
  const nameEnd = query.indexOf(0, HEADER_BYTES) + 1;
  if (nameEnd === 0 || query.length < nameEnd + TYPE_AND_CLASS_BYTES) return undefined;
  const answers = query.readUInt16BE(nameEnd) === TYPE_A ? [ANSWER] : [];
  const header = Buffer.alloc(HEADER_BYTES);
  for (const [index, field] of [query.readUInt16BE(0), RESPONSE_FLAGS, 1, answers.length].entries())
    header.writeUInt16BE(field, 2 * index);
  return Buffer.concat([header, query.subarray(HEADER_BYTES, nameEnd + TYPE_AND_CLASS_BYTES), ...answers]);
}

/** If the port cannot be bound, names stay unresolvable, and the job fails with its own error. */
export function startNameServer(): Socket {
  const server = createSocket("udp4", (query, { port, address }) => {
    const response = answerQuery(query);
    if (response) server.send(response, port, address);
  });
  return server
    .on("error", () => {})
    .bind(DNS_PORT, STUB_ADDRESS)
    .unref();
}
