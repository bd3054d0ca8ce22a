import { expect, test } from "vitest";
import { EffectComparer, listAssumedHosts } from "../../harness/jobs/stepped/compare-effects.ts";

const send = (body, providerKey) => ({
  identity: "POST api.example/send",
  call: { method: "POST", url: "http://api.example/send", headers: {}, body: JSON.stringify(body) },
  key: providerKey && "k",
  providerKey,
});
const [ann, bob] = ["ann", "bob"].map((to) => send({ to, nonce: 1 }));
const [REJECTS, DROPS, OVERWRITES] = [{ rejectChange() {} }, { assumedHost: "api.example" }, { overwrites: true }];
const keyed = (key, ...bodies) => bodies.map(([to, nonce]) => send({ to, nonce }, key));

function openComparer(ignored = []) {
  const comparer = new EffectComparer(ignored);
  comparer.learn(0, { timeMs: 0, effects: [ann] }, { timeMs: 0, effects: [send({ to: "ann", nonce: 2 })] });
  return comparer;
}

test.each([
  ["a new random value", [send({ to: "ann", nonce: 3 })], [ann], []],
  ["another recipient", [bob], [ann], ["changed"]],
  ["one call twice, and another never", [ann, ann], [ann, bob], ["missing", "repeated"]],
  ["a key with a new random value, if that is rejected", keyed(REJECTS, ["ann", 1], ["ann", 2]), [ann], ["reused"]],
  ["a key with a new random value, if that is dropped", keyed(DROPS, ["ann", 1], ["ann", 2]), [ann], []],
  ["a key with another recipient", keyed(DROPS, ["ann", 1], ["bob", 1]), [ann], ["reused"]],
  ["a PUT that is overwritten rightly", keyed(OVERWRITES, ["bob", 1], ["ann", 2]), [ann], []],
  ["a PUT that is overwritten wrongly", keyed(OVERWRITES, ["ann", 1], ["bob", 1]), [ann], ["missing"]],
])("calls are compared with their content: %s", (_, seen, expected, kinds) => {
  const mismatch = openComparer().compare(seen, expected);
  expect(Object.keys(mismatch).filter((kind) => mismatch[kind].length > 0)).toEqual(kinds);
});

test("the field that a finding names can be ignored", () => {
  const [{ data }] = openComparer().compare([bob], [ann]).changed;
  expect(data.text).toBe('POST api.example/send.body.to: "bob", expected "ann"');
  expect(openComparer([data.field]).compare([bob], [ann]).changed).toEqual([]);
});

test.each([
  [[ann, bob, bob], true],
  [[ann, bob, ann], false],
  [[ann, bob, bob, bob], false],
])("only the call in flight is excused, and only once (%#)", (seen, isExcused) => {
  const comparer = openComparer();
  expect(comparer.areInFlight(comparer.compare(seen, [ann, bob]).repeated, [bob], [ann, bob])).toBe(isExcused);
});

test("a host's keys are assumed only if a call was repeated", () => {
  expect(listAssumedHosts(keyed(DROPS, ["ann", 1]))).toEqual([]);
  expect(listAssumedHosts(keyed(DROPS, ["ann", 1], ["ann", 1]))).toEqual(["api.example"]);
});

test.each([
  [300_000, 0],
  [300_001, 1],
])("a key is forgotten after its window (%i ms)", (atMs, repeats) => {
  const [first] = keyed({ windowMs: 300_000 }, ["ann", 1]);
  expect(openComparer().compare([first, { ...first, atMs }], [first]).repeated).toHaveLength(repeats);
});
