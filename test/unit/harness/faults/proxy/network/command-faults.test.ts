import { expect, test } from "vitest";
import { errorReply, extensionRecognizer } from "../../../../../../harness/faults/proxy/network/command-faults.ts";
import { Command, KnownScripts } from "../../../../../../harness/faults/proxy/resp/command.ts";
import { REFERENCE_WORD } from "../../../../../../harness/redis/commands.ts";
import { encodeRequest } from "../../../../../../harness/redis/encode-request.ts";

const TOKEN = "5f9a1c0e-77";
const EXTEND = "if redis.call('get',KEYS[1])==ARGV[1] then return redis.call('pexpire',KEYS[1],ARGV[2]) end return 0";
const EXTEND_BY_SET = 'if redis.call("get",KEYS[1])==ARGV[1] then redis.call("set",KEYS[1],ARGV[1],"PX",ARGV[2]) end';
const ACQUIRE_BY_SCRIPT = 'return redis.call("set",KEYS[1],ARGV[1],"NX","PX",ARGV[2])';
const RELEASE = "if redis.call('get',KEYS[1])==ARGV[1] then return redis.call('del',KEYS[1]) end return 0";

/** Tells for each of these commands, which come one after the other, whether it extends a lock. */
function extensions(...sent: readonly { words: string[]; source?: string; node?: string }[]): boolean[] {
  const isExtension = extensionRecognizer();
  const scripts = new KnownScripts();
  return sent.map(({ words, source = "client:1", node = "node:1" }) => {
    const frame = Buffer.from(encodeRequest(words));
    return isExtension({ source, node }, new Command(frame, scripts));
  });
}
const acquire = { words: ["SET", "lock:a", TOKEN, "PX", "1000", "NX"] };
const evaluate = (script: string, token = TOKEN) => ({ words: ["EVAL", script, "1", "lock:a", token, "1000"] });

test.each([
  ["a script that sets the time to live", evaluate(EXTEND)],
  ["a script that sets the key anew", evaluate(EXTEND_BY_SET)],
  ["SET with XX", { words: ["SET", "lock:a", TOKEN, "PX", "1000", "XX"] }],
  ["a bare PEXPIRE", { words: ["PEXPIRE", "lock:a", "1000"] }],
])("%s extends the lock that the client acquired before", (_, command) => {
  expect(extensions(acquire, command)).toEqual([false, true]);
});

test.each([
  ["the release", evaluate(RELEASE)],
  ["another try to acquire it, with the same token", acquire],
  ["a script that acquires it, with the same token", evaluate(ACQUIRE_BY_SCRIPT)],
  ["somebody else's token", evaluate(EXTEND, "another-token")],
])("%s does not", (_, command) => {
  expect(extensions(acquire, command)).toEqual([false, false]);
});

test("the second command of an acquire in two steps is no extension, and neither is that of another client", () => {
  const setnx = { words: ["SETNX", "lock:a", TOKEN] };
  expect(extensions(setnx, { words: ["PEXPIRE", "lock:a", "1000"] })).toEqual([false, false]);
  expect(extensions(acquire, { ...evaluate(EXTEND), source: "client:2" })).toEqual([false, false]);
});

test("an extension on five nodes counts once", () => {
  const nodes = ["node:1", "node:2", "node:3", "node:4", "node:5"];
  const everywhere = (command: { words: string[] }) => nodes.map((node) => ({ ...command, node }));
  const seen = extensions(...everywhere(acquire), ...everywhere(evaluate(EXTEND)));
  expect(seen.filter(Boolean)).toHaveLength(1);
});

test("a fault on the first of any commands passes over a reference round trip, but not over a PING of the user", () => {
  const { command } = errorReply.prepare({ nth: 1, probability: 1, error: "OOM" })({ random: () => 0 });
  const isHit = (words: string[]) =>
    command(new Command(Buffer.from(encodeRequest(words)), new KnownScripts())) !== undefined;
  expect([["ping", REFERENCE_WORD], ["ping"], ["ping"]].map(isHit)).toEqual([false, true, false]);
});
