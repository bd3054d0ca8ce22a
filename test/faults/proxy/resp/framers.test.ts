import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import { ReplyFramer, RequestFramer } from "../../../../harness/faults/proxy/resp/framers.ts";
import { encodeRequest } from "../../../../harness/redis/encode-request.ts";

function framesOf(FramerClass: typeof ReplyFramer | typeof RequestFramer, chunks: readonly Buffer[]) {
  const found: string[] = [];
  const framer = new FramerClass((frame) => found.push(frame.bytes.toString("latin1")));
  framer.keepsWholeFrames = true;
  for (const chunk of chunks) framer.scan(chunk);
  return { found, framer };
}

function cut(bytes: Buffer, sizes: Iterable<number>): Buffer[] {
  const chunks: Buffer[] = [];
  let at = 0;
  for (const size of sizes) {
    if (at >= bytes.length) break;
    chunks.push(bytes.subarray(at, at + size));
    at += size;
  }
  return chunks;
}

const replies = [
  "+OK\r\n",
  "-ERR no\r\n",
  ":-12\r\n",
  "$5\r\nhe\r\no\r\n",
  "$0\r\n\r\n",
  "$-1\r\n",
  "*-1\r\n",
  "*0\r\n",
  "*2\r\n*2\r\n:1\r\n$1\r\na\r\n*0\r\n",
  "_\r\n",
  "#t\r\n",
  ",1.5\r\n",
  "(123456789012345678901234567890\r\n",
  "!9\r\nERR wrong\r\n",
  "=7\r\ntxt:abc\r\n",
  "%2\r\n+a\r\n:1\r\n+b\r\n*1\r\n:2\r\n",
  "~2\r\n:1\r\n:2\r\n",
  ">3\r\n$7\r\nmessage\r\n$1\r\nc\r\n$2\r\nhi\r\n",
  "|1\r\n+ttl\r\n:3600\r\n*2\r\n:1\r\n|1\r\n+k\r\n+v\r\n:2\r\n",
];

describe("ReplyFramer", () => {
  it.each(replies)("frames %j as one RESP reply", (reply) => {
    const { found, framer } = framesOf(ReplyFramer, [Buffer.from(reply, "latin1")]);
    expect(found).toEqual([reply]);
    expect(framer.isMidFrame).toBe(false);
  });

  it("finds the same replies however the stream is split into chunks", async () => {
    const nested: fc.Arbitrary<string> = fc.letrec<{ reply: string }>((tie) => ({
      reply: fc.oneof(
        { maxDepth: 3 },
        fc.constantFrom(...replies),
        fc.array(tie("reply"), { maxLength: 4 }).map((parts) => `*${parts.length}\r\n${parts.join("")}`),
        fc.string().map((text) => {
          const bytes = Buffer.from(text);
          return `$${bytes.length}\r\n${bytes.toString("latin1")}\r\n`;
        }),
      ),
    })).reply;
    await fc.assert(
      fc.property(
        fc.array(nested, { maxLength: 8 }),
        fc.iterator(fc.integer({ min: 1, max: 40 }), { minLength: Number.POSITIVE_INFINITY }),
        (sent, sizes) => {
          const bytes = Buffer.from(sent.join(""), "latin1");
          expect(framesOf(ReplyFramer, cut(bytes, sizes)).found).toEqual(sent);
        },
      ),
    );
  });

  it("stops parsing at non-RESP data and at RESP3 streamed types", () => {
    expect(framesOf(ReplyFramer, [Buffer.from("+OK\r\nHTTP/1.1")]).framer.hasGivenUp).toBe(true);
    expect(framesOf(ReplyFramer, [Buffer.from("$?\r\n;4\r\n")]).framer.hasGivenUp).toBe(true);
  });
});

describe("RequestFramer", () => {
  it("finds pipelined requests in one chunk", () => {
    const requests = [encodeRequest(["SET", "a", "1"]), encodeRequest(["GET", "a"])];
    expect(framesOf(RequestFramer, [Buffer.concat(requests)]).found).toEqual(requests.map(String));
  });

  it("takes inline commands, empty lines and empty arrays as frames", () => {
    const parts = ["PING\r\n", "\r\n", "*0\r\n", "*-1\r\n", "SET a 'x y'\n"];
    expect(framesOf(RequestFramer, [Buffer.from(parts.join(""))]).found).toEqual(parts);
  });

  it("finds the same requests however the stream is split into chunks", async () => {
    const word = fc.oneof(fc.string(), fc.constantFrom("\r\n", "*3\r\n", "$5\r\n", ""));
    const request = fc.oneof(
      fc.array(word, { minLength: 1, maxLength: 5 }).map((words) => encodeRequest(words).toString("latin1")),
      fc.constantFrom("PING\r\n", "\r\n", "*0\r\n"),
    );
    await fc.assert(
      fc.property(
        fc.array(request, { maxLength: 8 }),
        fc.iterator(fc.integer({ min: 1, max: 30 }), { minLength: Number.POSITIVE_INFINITY }),
        (sent, sizes) => {
          const bytes = Buffer.from(sent.join(""), "latin1");
          const { found, framer } = framesOf(RequestFramer, cut(bytes, sizes));
          expect(found).toEqual(sent);
          expect(framer.isMidFrame).toBe(false);
        },
      ),
    );
  });

  it("reports an incomplete frame", () => {
    expect(framesOf(RequestFramer, [Buffer.from("*2\r\n$3\r\nGE")]).framer.isMidFrame).toBe(true);
  });

  it("does not buffer a large payload by default", () => {
    const framer = new RequestFramer(() => {});
    framer.scan(Buffer.from("*3\r\n$3\r\nSET\r\n$1\r\na\r\n$10000000\r\n"));
    for (let index = 0; index < 100; index++) framer.scan(Buffer.alloc(50_000));
    const kept = framer.frame.earlierParts.reduce((sum, { length }) => sum + length, 0);
    expect(kept).toBeLessThan(150_000);
  });

  it.each(["*x\r\n", "*1\r\nGET\r\n", "*1\r\n$-1\r\n"])("stops parsing at the malformed request %j", (text) => {
    const { framer, found } = framesOf(RequestFramer, [
      encodeRequest(["PING"]),
      Buffer.from(text),
      encodeRequest(["PING"]),
    ]);
    expect(found).toHaveLength(1);
    expect(framer.hasGivenUp).toBe(true);
  });
});
