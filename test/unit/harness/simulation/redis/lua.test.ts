import { beforeAll, expect, test } from "vitest";
import { loadLua, runScript } from "../../../../../harness/simulation/redis/lua.ts";

beforeAll(loadLua);

const SCRIPT = `redis.call("INCR", "runs")
if redis.call("GET", KEYS[1]) == ARGV[1] then return redis.call("DEL", KEYS[1]) end
return redis.call("PTTL", KEYS[1])`;

/** Runs a script on a server that gives these replies. */
function run(script: string, replies: (string | number | null)[]) {
  const sent: string[] = [];
  const result = runScript(script, ["k"], ["mine"], ([name]) => replies[sent.push(name!) - 1]!);
  return `${sent.join(" ")}: ${result}`;
}

test("a script that runs again sends each command once, and follows the replies that it gets now", () => {
  expect(run(SCRIPT, [1, "mine", 1])).toBe("INCR GET DEL: 1");
  expect(run(SCRIPT, [1, "mine", 1])).toBe("INCR GET DEL: 1");
  expect(run(SCRIPT, [1, "mine", 0])).toBe("INCR GET DEL: 0");
  expect(run(SCRIPT, [1, null, -2])).toBe("INCR GET PTTL: -2");
  expect(run(SCRIPT.replace("INCR", "DECR"), [1, null, -2])).toBe("DECR GET PTTL: -2");
});

test("a script that draws random numbers draws new ones in each run", () => {
  const script = "return math.random(1000000)";
  expect(run(script, [])).not.toBe(run(script, []));
});

// The values are those of redis-server 7.0.15.
test.each([
  ["return redis.replicate_commands()", 1],
  ["return redis.REDIS_VERSION_NUM", 458767],
  ["return redis.acl_check_cmd('get', 'a')", 1],
  ["#!lua\nreturn 7", 7],
  ["local set = {} return #set", 0],
])("%j gives what Redis gives", (script, result) => {
  expect(run(script, [])).toBe(`: ${result}`);
});

test.each(["#!lua flags=no-writes\nreturn 1", "redis.setresp(3)", "redis.set_repl(0)", "return {double=1.5}"])(
  "%j is refused, because it would act in another way than in Redis",
  (script) => {
    expect(() => run(script, [])).toThrow(/^The simulated Redis does not know ".+" in a script/);
  },
);
