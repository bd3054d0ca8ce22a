import { answered, fault, hold } from "../hand-written.ts";
import { about, rule } from "./rule.ts";

const { found } = about(/lost in a failover/);
const lostKeys = (history) => found(history).map(({ message, count }) => [/lost (\S+)/.exec(message)[1], count]);

/** A failover whose primary ends at 500 ms, and lacks these keys afterwards. */
function failover(keys, keyUses = []) {
  const of = { name: "redis-failover", target: "node:1" };
  return [fault(400, "inject", { ...of, loss: { atNs: 500e6, keys } }), fault(900, "heal", { ...of, keyUses })];
}

const holding = (number, key, fromMs = 100, toMs = 800, more = {}) =>
  hold(number, fromMs, toMs, { key, nodes: [], ...more });

rule(
  "a lock is lost in a failover if it was held when the primary ended",
  ([fromMs, toMs]) => lostKeys([holding(1, "k1", fromMs, toMs), failover(["app:k1"])]),
  [[100, 501], [["k1", 1]]],
  [[100, 500], []],
  [[500, 800], [["k1", 1]]],
  [[501, 800], []],
);

rule(
  "a lost key belongs to the lock that it is named after, or else to the latest grant",
  (keys) => lostKeys([holding(1, "k1"), holding(2, "k12", 200), failover(keys)]),
  [[], []],
  [["app:k1"], [["k1", 1]]],
  [["app:k12"], [["k12", 1]]],
  [["app:k1", "app:counter"], [["k1", 1]]],
  [["app:0f3a"], [["k12", 1]]],
);

rule(
  "a grant that arrives after the primary ended is lost, unless the new primary got a command for its key before",
  ([keys, keyUses]) => lostKeys([holding(1, "k1", 600, 800, { asked: 450 }), failover(keys, keyUses)]),
  [[["app:k1"], []], [["k1", 1]]],
  [[["app:k2"], []], []],
  [[["app:k1"], [{ key: "app:k1", atNs: 600e6 }]], []],
  [[["app:k1"], [{ key: "app:k1", atNs: 601e6 }]], [["k1", 1]]],
  [[["app:k1", "app:k2"], [{ key: "app:k2", atNs: 550e6 }]], [["k1", 1]]],
);

rule(
  "a lock is also lost in a failover if its release finds no key before its lease has ended",
  (toMs) => lostKeys([answered(holding(1, "k1", 100, toMs), "release", { outcome: "not-owner" }), failover([])]),
  [1_099, [["k1", 1]]],
  [1_100, []],
);
