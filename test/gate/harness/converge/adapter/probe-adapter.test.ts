import { describe, expect, test } from "vitest";
import { DEFAULT_VALUES } from "../../../../../harness/contracts/crdt-fields.ts";
import { replayRecording } from "../../../../../harness/converge/search/counterexample.ts";
import { register } from "../../../../fixtures/converge/register.mjs";
import { search } from "../../../../unit/harness/converge/search.ts";
import { loadAdapter } from "../../../../unit/workloads/crdts/fixture.ts";

const throughJson = (correct) => ({ export: () => JSON.parse(JSON.stringify(correct.export())) });

describe("values", () => {
  test("that JSON does not have are warnings, and the search goes on without them", async () => {
    const { failed, warnings } = await search(register({ replica: throughJson }));
    expect(failed).toEqual({});
    expect(warnings).toEqual([
      "title does not support NaN (shows null after a message), -0 (shows 0 after a message), undefined (shows nothing after a message). The search skipped these values. To choose the tested values yourself, declare `values`.",
    ]);
  });

  test("that the field declares are promised", async () => {
    const { failed, warnings } = await search(register({ replica: throughJson, field: { values: DEFAULT_VALUES } }));
    expect(failed).toHaveProperty("LOST-UPDATE");
    expect(warnings).toEqual([]);
  });

  test("that a replica throws at are warnings", async () => {
    const replica = (correct) => ({
      apply(operation) {
        if (typeof operation.value === "object") throw new TypeError("only primitives");
        correct.apply(operation);
      },
    });
    const { failed, warnings } = await search(register({ replica }));
    expect(failed).toEqual({});
    expect(warnings[0]).toContain("null (threw TypeError: only primitives), [] (threw");
  });

  test("that a replica mistakes for the present one are warnings", async () => {
    const replica = (correct) => ({
      apply: (operation) =>
        operation.value === 0 && correct.value().title === 0 ? undefined : correct.apply(operation),
      stamp: undefined,
    });
    const { warnings } = await search(register({ replica }), 1);
    expect(warnings[0]).toMatch(/^title does not support -0 \(shows 0 when it replaces a similar value\)\./);
  });

  test("of JSON that only a message loses are failures: the replicas diverge", async () => {
    const replica = (correct) => ({
      export: () => (correct.value().title === "" ? { ...correct.export(), cell: undefined } : correct.export()),
    });
    const { failure, warnings } = await search(register({ replica }));
    expect(warnings).toEqual([]);
    expect(failure.steps[0].text).toContain('sets title to ""');
  });
});

describe("a deletion that does nothing", () => {
  const replica = (correct) => ({
    apply: (operation) => (operation.kind === "set" ? correct.apply(operation) : undefined),
  });

  test("is a warning", async () => {
    expect(await search(register({ replica }))).toMatchObject({
      failure: undefined,
      warnings: [expect.stringContaining('does not support "delete" (it has no effect)')],
    });
  });

  test("is a failure if the field declares it", async () => {
    expect((await search(register({ replica, field: { deletable: true } }))).failure).toBeDefined();
  });

  test("is not blamed if a second write does nothing either", async () => {
    expect((await search(await loadAdapter("broken/hlc-without-counter"), 1)).warnings).toEqual([]);
  });
});

describe("a register without a value", () => {
  const showing = (title) => (correct) => ({ value: () => ({ title, ...correct.value() }) });

  test("may show its default", async () => {
    expect((await search(register({ replica: showing("grey"), field: { default: "grey" } }))).failed).toEqual({});
  });

  test("but a default must not win against a write", async () => {
    const replica = (correct) => ({ receive: ({ time }) => correct.receive({ time }), ...showing("grey")(correct) });
    const { failure } = await search(register({ replica, field: { default: "grey" } }));
    expect(failure).toMatchObject({ oracle: "LOST-UPDATE", actual: '"grey"' });
  });

  test("may show undefined, also in a replay", async () => {
    expect(await search(register({ replica: showing(undefined) }))).toMatchObject({
      failure: undefined,
      traits: { undefinedFields: ["title"] },
    });
    const forgetful = register({ replica: showing(undefined), load: (saved) => ({ time: saved.time }) });
    const { failure } = await search(forgetful);
    const { oracle, expected, actual } = failure;
    expect(replayRecording(forgetful, failure.recording)).toMatchObject({ oracle, expected, actual });
  });
});
