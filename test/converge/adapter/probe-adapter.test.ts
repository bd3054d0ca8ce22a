// @module-tag gate

import { describe, expect, test } from "vitest";
import { DEFAULT_VALUES } from "../../../harness/contracts/crdt-fields.ts";
import { replayRecording } from "../../../harness/converge/search/counterexample.ts";
import { register } from "../../fixtures/converge/register.mjs";
import { loadAdapter } from "../crdts/fixture.ts";
import { search } from "../search.ts";

const throughJson = (correct) => ({ export: () => JSON.parse(JSON.stringify(correct.export())) });

describe("probing which values a CRDT register supports", () => {
  test("warns of values that JSON loses, such as NaN, and skips them in the search", async () => {
    const { failed, warnings } = await search(register({ replica: throughJson }));
    expect(failed).toEqual({});
    expect(warnings).toEqual([
      "title does not support NaN (shows null after a message), -0 (shows 0 after a message), undefined (shows nothing after a message). The search skipped these values. To choose the tested values yourself, declare `values`.",
    ]);
  });

  test("fails if the register loses a value that its field declares", async () => {
    const { failed, warnings } = await search(register({ replica: throughJson, field: { values: DEFAULT_VALUES } }));
    expect(failed).toHaveProperty("LOST-UPDATE");
    expect(warnings).toEqual([]);
  });

  test("warns of values that make the replica throw", async () => {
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

  test("warns if the replica confuses a new value with the current one, such as -0 with 0", async () => {
    const replica = (correct) => ({
      apply: (operation) =>
        operation.value === 0 && correct.value().title === 0 ? undefined : correct.apply(operation),
      stamp: undefined,
    });
    const { warnings } = await search(register({ replica }), 1);
    expect(warnings[0]).toMatch(/^title does not support -0 \(shows 0 when it replaces a similar value\)\./);
  });

  test("does not pass a replica that silently drops an ordinary value, such as the empty string", async () => {
    const replica = (correct) => ({
      apply: (operation) => (operation.value === "" ? undefined : correct.apply(operation)),
    });
    const { warnings, assumptions } = await search(register({ replica }), 1);
    expect([warnings, assumptions]).toEqual([[], [expect.stringMatching(/^title does not support "" .*`values`/)]]);
  });

  test("fails if a valid JSON value is stored locally but lost in a sync message", async () => {
    const replica = (correct) => ({
      export: () => (correct.value().title === "" ? { ...correct.export(), cell: undefined } : correct.export()),
    });
    const { failure, warnings } = await search(register({ replica }));
    expect(warnings).toEqual([]);
    expect(failure.steps[0].text).toContain('sets title to ""');
  });
});

describe("a CRDT register that ignores deletions", () => {
  const replica = (correct) => ({
    apply: (operation) => (operation.kind === "set" ? correct.apply(operation) : undefined),
  });

  test("cannot pass by default", async () => {
    expect(await search(register({ replica }))).toMatchObject({
      failure: undefined,
      assumptions: [
        'title does not support "delete" (it has no effect). If that is intended, add `deletable: false` to the field.',
      ],
    });
  });

  test("rests on no assumption if its field is declared not to be deletable", async () => {
    const { failure, assumptions } = await search(register({ replica, field: { deletable: false } }));
    expect([failure, assumptions]).toEqual([undefined, []]);
  });

  test("fails if its field is declared deletable", async () => {
    expect((await search(register({ replica, field: { deletable: true } }))).failure).toBeDefined();
  });

  test("gets no note about deletion if it also ignores a second write, which is a different bug", async () => {
    expect((await search(await loadAdapter("broken/hlc-without-counter"), 1)).assumptions).toEqual([]);
  });
});

describe("a CRDT register that has no value", () => {
  const showing = (title) => (correct) => ({ value: () => ({ title, ...correct.value() }) });

  test("may show its declared default", async () => {
    expect((await search(register({ replica: showing("grey"), field: { default: "grey" } }))).failed).toEqual({});
  });

  test("fails if it still shows its default after receiving a write", async () => {
    const replica = (correct) => ({ receive: ({ time }) => correct.receive({ time }), ...showing("grey")(correct) });
    const { failure } = await search(register({ replica, field: { default: "grey" } }));
    expect(failure).toMatchObject({ oracle: "LOST-UPDATE", actual: '"grey"' });
  });

  test("may show undefined, in both a search and a replay", async () => {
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
