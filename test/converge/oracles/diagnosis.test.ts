// @module-tag gate

import { expect, test } from "vitest";
import { ORACLE_NAMES } from "../../../harness/contracts/crdt-adapter.ts";
import { diagnose } from "../../../harness/converge/oracles/diagnosis.ts";
import { replayRecording } from "../../../harness/converge/search/counterexample.ts";
import { register } from "../../fixtures/converge/register.mjs";
import { loadAdapter } from "../crdts/fixture.ts";
import { search } from "../search.ts";

async function failureOf(adapter, count = 40) {
  const { failure } = await search(adapter, count, ORACLE_NAMES);
  expect(failure).toBeDefined();
  return failure;
}

const findDecisiveStep = ({ steps, contrast }) => steps[contrast?.step]?.kind;

test.each([
  ["clock-not-saved", "restart"],
  // Its final exchange repeats the message too, so no nearer run passes.
  ["operation-applied-twice", undefined],
  ["prototype-keys", undefined],
  ["removes-only-own-tags", undefined],
])("the counterexample of the CRDT broken/%s names no cause, and passes without the step %s", async (name, kind) => {
  const failure = await failureOf(await loadAdapter(`broken/${name}`));
  expect([findDecisiveStep(failure), diagnose(failure)]).toEqual([kind, undefined]);
});

test("a CRDT that changes before it refuses a message is told so", async () => {
  expect(diagnose(await failureOf(await loadAdapter("broken/drift-refused-too-late"))).cause).toMatch(
    /before it refused/,
  );
});

test("an undeclared clock drift check is advised to declare its limit", async () => {
  expect(diagnose(await failureOf(register({ declared: { hlc: undefined } }))).fix).toContain("maxDriftMs");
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
  expect(diagnose({ ...failure, contrast: { step: 1, event: "clock" } }).fix).toContain('return "CLOCK_DRIFT"');
  expect(diagnose(failure)).toBeUndefined();
});

test("a register's undeclared default is diagnosed as a value that no replica wrote", async () => {
  const replica = (correct) => ({ value: () => ({ title: "grey", ...correct.value() }) });
  expect(diagnose(await failureOf(register({ replica }))).cause).toBe(
    'The field shows "grey", but no replica wrote that value.',
  );
});

test("a default value that load() writes is not taken for an undeclared default", async () => {
  const load = ({ time, cell = { ...time, by: "", value: "grey" } }) => ({ time, cell });
  const failure = await failureOf(register({ load }));
  expect([findDecisiveStep(failure), diagnose(failure)]).toEqual(["restart", undefined]);
});
