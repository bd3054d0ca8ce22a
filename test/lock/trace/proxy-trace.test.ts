import { expect, test } from "vitest";
import { readAnswer } from "../../../harness/faults/proxy/connection/flow.ts";
import { ProxyTrace } from "../../../harness/lock/trace/proxy-trace.ts";

/** Traces pairs of a request and the reply that a real server gives, and returns one line per trace entry. */
function traceOf(...exchanges: [request: string[], reply: string][]): string[] {
  const lines: string[] = [];
  const trace = new ProxyTrace(1);
  trace.start([], {
    stamp: Number,
    record(_, { detail: { kind, command, physicalKey, client } }) {
      lines.push(`${command ?? kind} ${physicalKey}${client === "lua" ? " in a script" : ""}`);
    },
  });
  for (const [request, reply] of exchanges) {
    const answer = readAnswer(Buffer.from(`${reply}\r\n`));
    trace.follow({ source: "client:1", requests: [request], atNs: process.hrtime.bigint(), ...answer });
  }
  return lines;
}

const SET = ["SET", "k", "t1", "NX", "PX", "60000"];
const UNLOCK = [
  "EVAL",
  "if redis.call('GET', KEYS[1]) == ARGV[1] then return redis.call('DEL', KEYS[1]) end return 0",
  "1",
  "k",
  "t1",
];

test("a command trace taken at the proxy includes the commands inside a Lua script, although the proxy cannot see them", () => {
  expect(traceOf([SET, "+OK"], [UNLOCK, ":1"])).toEqual(["SET k", "EVAL k", "GET k in a script", "DEL k in a script"]);
});

test("a command trace taken at the proxy omits passwords, and commands that the server rejected", () => {
  expect(traceOf([["AUTH", "secret"], "+OK"], [SET, "-OOM no memory"])).toEqual([]);
});

test("the command trace marks a key's state as unknown, and infers no script commands, if a reply contradicts its model of Redis", () => {
  const lines = traceOf([SET, "$-1"], [UNLOCK, ":1"]);
  expect(lines).toEqual(["unknown k", "SET k", "unknown k", "unknown k", "EVAL k", "unknown k"]);
});
