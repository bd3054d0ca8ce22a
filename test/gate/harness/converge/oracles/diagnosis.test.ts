import { expect, test } from "vitest";
import { ORACLE_NAMES } from "../../../../../harness/contracts/crdt-adapter.ts";
import { diagnose } from "../../../../../harness/converge/oracles/diagnosis.ts";
import { replayRecording } from "../../../../../harness/converge/search/counterexample.ts";
import { counterValue, pnCounterType } from "../../../../../workloads/crdts/types/pn-counter.ts";
import { pureAdapter } from "../../../../../workloads/crdts/types/pure-adapter.ts";
import { register } from "../../../../fixtures/converge/register.mjs";
import { search } from "../../../../unit/harness/converge/search.ts";
import { loadAdapter } from "../../../../unit/workloads/crdts/fixture.ts";

const causeOf = async (adapter, count = 40) => {
  const { failure } = await search(adapter, count, ORACLE_NAMES);
  expect(failure).toBeDefined();
  return diagnose(failure)?.cause;
};

test.each([
  ["clock-not-saved", /clock is behind the last timestamp/],
  ["prototype-keys", /only applied its own operations/],
  ["drift-refused-too-late", /before it refused/],
  ["operation-applied-twice", /that message was delivered again/],
])("the steps of broken/%s prove its cause", async (name, cause) => {
  expect(await causeOf(await loadAdapter(`broken/${name}`))).toMatch(cause);
});

test.each(["forgets-n", "hlc-never-receives", "removes-only-own-tags"])(
  "the steps of broken/%s fit several causes, so none is named",
  async (name) => {
    expect(await causeOf(await loadAdapter(`broken/${name}`))).toBeUndefined();
  },
);

test("a tie", async () => {
  expect(await causeOf(await loadAdapter("broken/tie-keeps-local"), 100)).toMatch(/^Both writes have the timestamp/);
});

test("a load that runs the saved stamp through the drift guard", async () => {
  const load = (saved, { clock }) => {
    if (saved.time.l - clock.now() > 60_000) throw new RangeError("clock drift");
    return saved;
  };
  expect(await causeOf(register({ load }), 200)).toBe("load() throws only after a wall clock has jumped.");
});

test("a guard that throws, and is not declared", async () => {
  expect(await causeOf(register({ declared: { hlc: undefined } }))).toMatch(/only after a wall clock has jumped/);
});

test("a guard that drops a message without saying so", async () => {
  const replica = (correct, { clock }) => ({
    receive: (message) => (message.time.l - clock.now() > 60_000 ? undefined : correct.receive(message)),
  });
  const adapter = register({ replica, declared: { hlc: undefined } });
  const steps = [
    { event: "operation", region: "fra", kind: "set", field: "title", value: 1 },
    { event: "clock", region: "cai", ms: -120_000 },
    { event: "send", region: "fra", to: "cai", encoding: "state", message: 0 },
    { event: "deliver", message: 0 },
  ];
  const failure = replayRecording(adapter, { regions: 2, cells: [], finish: 0, random: 0, steps });
  expect(diagnose(failure).fix).toContain('return "CLOCK_DRIFT"');
});

test("a default that is not declared", async () => {
  const replica = (correct) => ({ value: () => ({ title: "grey", ...correct.value() }) });
  expect(await causeOf(register({ replica }))).toBe('The field shows "grey", but no replica wrote that value.');
});

test("a default that load() writes is no default to declare", async () => {
  const load = ({ time, cell = { ...time, by: "", value: "grey" } }) => ({ time, cell });
  expect(await causeOf(register({ load }))).toMatch(/saved and loaded behaves differently/);
});

test("a counter of 32 bits", async () => {
  const adapter = pureAdapter({ ...pnCounterType, show: (counter) => ({ count: counterValue(counter) | 0 }) });
  expect(await causeOf(adapter)).toMatch(/multiple of 2\^32/);
});

test("a necessary restart is a cause, unless shrinking was cut short", async () => {
  const forgetful = register({
    replica: () => ({ stamp: undefined }),
    load: (saved) => ({ ...saved, time: { l: 0, c: 0 } }),
  });
  const { failure } = await search(forgetful, 400, ORACLE_NAMES);
  expect(diagnose(failure).cause).toMatch(/saved and loaded behaves differently/);
  expect(diagnose({ ...failure, shrinkingCutShort: true })).toBeUndefined();
});
