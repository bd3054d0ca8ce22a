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
