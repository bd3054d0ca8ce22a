import { describe, expect, it } from "vitest";
import { Command, KnownScripts, requestArguments } from "../../../../harness/faults/proxy/resp/command.ts";
import { encodeRequest } from "../../../../harness/redis/encode-request.ts";
import { globMatcher } from "../../../../harness/redis/glob.ts";

const command = (...words: string[]) => new Command(encodeRequest(words), new KnownScripts());

describe("requestArguments", () => {
  it("parses a RESP array of bulk strings", () => {
    expect(requestArguments(encodeRequest(["SET", "a\r\nb", "", "é"])).map(String)).toEqual(["SET", "a\r\nb", "", "é"]);
  });

  it("returns only the complete arguments of a truncated frame", () => {
    expect(requestArguments(encodeRequest(["SET", "key", "a long value"]).subarray(0, 32)).map(String)).toEqual([
      "SET",
      "key",
    ]);
  });

  it("gives the words of an inline command, unquoted as Redis does", () => {
    expect(requestArguments(Buffer.from(`  SET "a \\x41\\n" 'it\\'s'  x\r\n`)).map(String)).toEqual([
      "SET",
      "a A\n",
      "it's",
      "x",
    ]);
  });
});

describe("a Redis command parsed by the proxy", () => {
  it("lists its keys", () => {
    expect(command("set", "a", "1").keys).toEqual(["a"]);
    expect(command("DEL", "a", "b").keys).toEqual(["a", "b"]);
    expect(command("EVAL", "return 1", "2", "a", "b", "arg").keys).toEqual(["a", "b"]);
    expect(command("XREADGROUP", "GROUP", "g", "c", "STREAMS", "s", ">").keys).toEqual(["s"]);
    expect(command("PING").keys).toEqual([]);
    expect(command("JSON.SET", "doc", "$", "1").keys).toEqual(["doc"]);
  });

  it("finds an option such as NX among its arguments, ignoring case", () => {
    expect(command("SET", "a", "1", "nx").hasWord("NX")).toBe(true);
    expect(command("SET", "nx", "1").hasWord("PX")).toBe(false);
  });

  it("resolves an EVALSHA to the text of a previously seen script", () => {
    const scripts = new KnownScripts();
    const text = "return redis.call('pexpire', KEYS[1], ARGV[1])";
    scripts.observe(["SCRIPT", "LOAD", text].map((word) => Buffer.from(word)));
    const evalsha = new Command(
      encodeRequest(["EVALSHA", "ecc06dcf9a53a8e75b8ee2a8e5a3a3d3a3a3a3a3", "1", "a"]),
      scripts,
    );
    expect(evalsha.scriptText).toBeUndefined();
    expect(scripts.textOf("ECC06DCF9A53A8E75B8EE2A8E5A3A3D3A3A3A3A3")).toBeUndefined();
    expect(command("EVAL", text, "1", "a").scriptText).toBe(text);
  });
});

it.each([
  ["lock-*", ["lock-1", "lock-"], ["lock1", "a lock-1"]],
  ["lock:?", ["lock:a", "lock:\n", "lock:é"], ["lock:", "lock:ab"]],
  ["[a-c]x", ["ax", "cx"], ["dx", "-x"]],
  ["[^a-c]x", ["dx", "^x"], ["ax", "x"]],
  ["[\\]\\-^]", ["]", "-", "^"], ["\\", "a"]],
  ["a\\*(b)", ["a*(b)"], ["ab(b)", "a*b"]],
  ["[ab", ["a", "b"], ["[ab", "[a"]],
])("the pattern %s matches keys as in Redis", (pattern, matching, others) => {
  const matches = globMatcher(pattern);
  expect(matching.filter((key) => !matches(key))).toEqual([]);
  expect(others.filter(matches)).toEqual([]);
});
