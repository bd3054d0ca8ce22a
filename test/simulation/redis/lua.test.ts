import { expect, test } from "vitest";
import { runScript } from "../../../harness/simulation/redis/lua.ts";

/** Runs a Lua script against a stub Redis that echoes each command. */
const run = (script: string) => runScript(script, ["k"], ["mine"], { call: (words) => words.join(" ") });

// The expected values are what redis-server 7.0.15 returns.
test.each([
  ["return redis.call('set', KEYS[1], 1700000000 * 1000000 + 123456)", "set k 1700000000123456"],
  ["return redis.call('set', KEYS[1], 0.1)", "set k 0.10000000000000001"],
  ["return tostring(1700000000123456)", "1.7000000001235e+15"],
  ["return string.format('%d %x %+15d|', 2^40, 2^40 + 10, 2^40)", "1099511627776 1000000000a  +1099511627776|"],
  ["return ('%d'):format(1700000000123)", "1700000000123"],
  ["return string.format('%s %c %05d %%', 'a', 66, 7)", "a B 00007 %"],
  ["return 2^62", 2n ** 62n],
  ["return redis.replicate_commands()", 1],
  ["return redis.REDIS_VERSION_NUM", 458767],
  ["#!lua\nreturn 7", 7],
])("the Lua script %j returns the same value in simulated Redis as in real Redis", (script, result) => {
  expect(run(script)).toBe(result);
});

test("each run of a Lua script in simulated Redis sends each command once, and branches on the replies of that run", () => {
  const script = `redis.call("INCR", "runs")
    if redis.call("GET", KEYS[1]) == ARGV[1] then return redis.call("DEL", KEYS[1]) end
    return redis.call("PTTL", KEYS[1])`;
  const effects = (code, replies) => {
    const sent = [];
    const result = runScript(code, ["k"], ["mine"], { call: ([name]) => replies[sent.push(name) - 1] });
    return `${sent.join(" ")}: ${result}`;
  };
  expect(effects(script, [1, "mine", 1])).toBe("INCR GET DEL: 1");
  expect(effects(script, [1, "mine", 1])).toBe("INCR GET DEL: 1");
  expect(effects(script, [1, "mine", 0])).toBe("INCR GET DEL: 0");
  expect(effects(script, [1, null, -2])).toBe("INCR GET PTTL: -2");
  expect(effects(script.replace("INCR", "DECR"), [1, null, -2])).toBe("DECR GET PTTL: -2");
});

test("math.random in a Lua script returns different numbers on each run", () => {
  expect(run("return math.random(1000000)")).not.toBe(run("return math.random(1000000)"));
});

test("Lua scripts return the right results even when the compiled script cache overflows", () => {
  for (let number = 0; number < 450; number += 1) {
    expect(run(`return ${number}`)).toBe(number);
    expect(run("return ARGV[1]")).toBe("mine");
  }
});

test.each([
  ["redis.set_repl(redis.REPL_NONE)", "redis.set_repl without the replicas"],
  ["return pcall(function() return os.clock() end)", "the library os in a script"],
  ["return struct.pack('>i8', 2^40)", "integers of more than 32 bits in struct.pack"],
  ["local s = 'x' while true do s = s .. s end", "more than 64 MB of memory for a script"],
  ["while true do pcall(function() while true do end end) end", "a script of more than 50 million instructions"],
])("the Lua script %j is reported as not simulated, and later scripts still run", (script, what) => {
  expect(() => run(script)).toThrow(expect.objectContaining({ code: "NOT_SIMULATED", what }));
  expect(run("return 1")).toBe(1);
});
