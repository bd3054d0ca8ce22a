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
])("the counterexample of the CRDT broken/%s is diagnosed with the right cause", async (name, cause) => {
  expect(await causeOf(await loadAdapter(`broken/${name}`))).toMatch(cause);
});

test.each(["forgets-n", "hlc-never-receives", "removes-only-own-tags"])(
  "the counterexample of the CRDT broken/%s gets no diagnosis, because several causes fit",
  async (name) => {
    expect(await causeOf(await loadAdapter(`broken/${name}`))).toBeUndefined();
  },
);

test("a CRDT that keeps its local value on equal timestamps is diagnosed with a timestamp tie", async () => {
  expect(await causeOf(await loadAdapter("broken/tie-keeps-local"), 100)).toMatch(/^Both writes have the timestamp/);
});

test("a CRDT whose load() rejects its saved timestamp as clock drift is diagnosed as throwing only after a clock jump", async () => {
  const load = (saved, { clock }) => {
    if (saved.time.l - clock.now() > 60_000) throw new RangeError("clock drift");
    return saved;
  };
  expect(await causeOf(register({ load }), 200)).toBe("load() throws only after a wall clock has jumped.");
});

test("an undeclared clock drift check is diagnosed as throwing only after a clock jump", async () => {
  expect(await causeOf(register({ declared: { hlc: undefined } }))).toMatch(/only after a wall clock has jumped/);
});

test("a CRDT that silently drops messages with clock drift is advised to return CLOCK_DRIFT", async () => {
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

test("a register's undeclared default is diagnosed as a value that no replica wrote", async () => {
  const replica = (correct) => ({ value: () => ({ title: "grey", ...correct.value() }) });
  expect(await causeOf(register({ replica }))).toBe('The field shows "grey", but no replica wrote that value.');
});

test("a default value that load() writes is diagnosed as a save/load bug", async () => {
  const load = ({ time, cell = { ...time, by: "", value: "grey" } }) => ({ time, cell });
  expect(await causeOf(register({ load }))).toMatch(/saved and loaded behaves differently/);
});

test("a counter CRDT that overflows 32 bits is diagnosed as off by a multiple of 2^32", async () => {
  const adapter = pureAdapter({ ...pnCounterType, show: (counter) => ({ count: counterValue(counter) | 0 }) });
  expect(await causeOf(adapter)).toMatch(/multiple of 2\^32/);
});

test("a counterexample that needs a restart is diagnosed as a save/load bug, unless shrinking was cut short", async () => {
  const forgetful = register({
    replica: () => ({ stamp: undefined }),
    load: (saved) => ({ ...saved, time: { l: 0, c: 0 } }),
  });
  const { failure } = await search(forgetful, 400, ORACLE_NAMES);
  expect(diagnose(failure).cause).toMatch(/saved and loaded behaves differently/);
  expect(diagnose({ ...failure, shrinkingCutShort: true })).toBeUndefined();
});
