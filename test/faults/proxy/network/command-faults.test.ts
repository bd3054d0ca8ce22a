import { expect, test } from "vitest";
import { errorReply, extensionRecognizer } from "../../../../harness/faults/proxy/network/command-faults.ts";
import { Command, KnownScripts } from "../../../../harness/faults/proxy/resp/command.ts";
import { REFERENCE_WORD } from "../../../../harness/redis/commands.ts";
import { encodeRequest } from "../../../../harness/redis/encode-request.ts";

const TOKEN = "5f9a1c0e-77";
const EXTEND = "if redis.call('get',KEYS[1])==ARGV[1] then return redis.call('pexpire',KEYS[1],ARGV[2]) end return 0";
const EXTEND_BY_SET = 'if redis.call("get",KEYS[1])==ARGV[1] then redis.call("set",KEYS[1],ARGV[1],"PX",ARGV[2]) end';
const ACQUIRE_BY_SCRIPT = 'return redis.call("set",KEYS[1],ARGV[1],"NX","PX",ARGV[2])';
const RELEASE = "if redis.call('get',KEYS[1])==ARGV[1] then return redis.call('del',KEYS[1]) end return 0";

/** Returns, for each command in the sequence, whether it is recognized as a lock renewal. */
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
])("the proxy recognizes %s as a renewal of the client's lock", (_, command) => {
  expect(extensions(acquire, command)).toEqual([false, true]);
});

test.each([
  ["the release", evaluate(RELEASE)],
  ["another try to acquire it, with the same token", acquire],
  ["a script that acquires it, with the same token", evaluate(ACQUIRE_BY_SCRIPT)],
  ["somebody else's token", evaluate(EXTEND, "another-token")],
])("the proxy does not mistake %s for a lock renewal", (_, command) => {
  expect(extensions(acquire, command)).toEqual([false, false]);
});

test("neither the PEXPIRE after a SETNX nor another client's script counts as a lock renewal", () => {
  const setnx = { words: ["SETNX", "lock:a", TOKEN] };
  expect(extensions(setnx, { words: ["PEXPIRE", "lock:a", "1000"] })).toEqual([false, false]);
  expect(extensions(acquire, { ...evaluate(EXTEND), source: "client:2" })).toEqual([false, false]);
});

test("a lock renewal sent to five Redis nodes counts once", () => {
  const nodes = ["node:1", "node:2", "node:3", "node:4", "node:5"];
  const everywhere = (command: { words: string[] }) => nodes.map((node) => ({ ...command, node }));
  const seen = extensions(...everywhere(acquire), ...everywhere(evaluate(EXTEND)));
  expect(seen.filter(Boolean)).toHaveLength(1);
});

test("a fault that targets the first command ignores the PING with which Holdfast measures latency, but not a PING from the user's code", () => {
  const { command } = errorReply.prepare({ nth: 1, probability: 1, error: "OOM" })({ random: () => 0 });
  const isHit = (words: string[]) =>
    command(new Command(Buffer.from(encodeRequest(words)), new KnownScripts())) !== undefined;
  expect([["ping", REFERENCE_WORD], ["ping"], ["ping"]].map(isHit)).toEqual([false, true, false]);
});
