import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from "vitest";
import { resolveCall } from "../../harness/api/code-options.ts";
import { compare, converge, type LockRunOptions, replay, runLock, runMatrix } from "../../harness/api/runs.ts";
import { lockOptionTable } from "../../harness/commands/config/option-tables.ts";
import { UsageError } from "../../harness/core/errors.ts";

const resolveLock = (given: LockRunOptions, cwd = "/") =>
  resolveCall("runLock", ["lock"], lockOptionTable, { ...given, cwd });

test("runLock accepts the same option values as the command line, and reads a numeric duration as milliseconds", async () => {
  const { options } = await resolveLock({
    ttl: 1_500,
    duration: "4s",
    rate: "20/s",
    keys: 3,
    ack: "after",
    lock: ["set-nx", new URL("file:///locks/mine.ts")],
    faults: { name: "redis-pause", at: "1s", for: "2s" },
    allowFaultsOnExternal: true,
  });
  expect(options.values).toMatchObject({
    ttl: 1_500,
    duration: 4_000,
    rate: { perMinute: 1_200 },
    keys: 3,
    ack: "after",
    lock: ["set-nx", "/locks/mine.ts"],
    faults: ['{"name":"redis-pause","at":"1s","for":"2s"}'],
    allowFaultsOnExternal: true,
    reporter: ["html"],
    workers: 4,
  });
  expect(options.origins.ttl).toEqual({ kind: "code", detail: "runLock: ttl" });
});

test("runLock reads a configuration file only if the config option names it, and a preset fills in unset options", async () => {
  const folder = mkdtempSync(join(tmpdir(), "holdfast-code-"));
  onTestFinished(() => rmSync(folder, { recursive: true, force: true }));
  writeFileSync(join(folder, "harness.config.json"), '{ "lock": { "workers": 7, "ttl": "3s" } }');
  const { options: without } = await resolveLock({ preset: "incident" }, folder);
  expect(without.values).toMatchObject({ rate: { perMinute: 600 }, ttl: 15_000 });
  const { options } = await resolveLock({ config: "harness.config.json", ttl: "9s" }, folder);
  expect(options.values).toMatchObject({ workers: 7, ttl: 9_000 });
});

test.each([
  [{ wrokers: 4 }, 'runLock has no option "wrokers". Did you mean "workers"?'],
  [{ json: true }, 'runLock has no option "json".'],
  [{ ttl: "15" }, 'runLock: ttl 15: "15" has no unit'],
  [{ ack: "never" }, 'runLock: ack never: "never" is not a valid choice.'],
  [{ job: () => {} }, "runLock: job is a function: remove it, or give a value."],
  [{ job: null }, "runLock: job is null: remove it, or give a value."],
])("runLock rejects the invalid options %j", async (given, message) => {
  await expect(resolveLock(given as LockRunOptions)).rejects.toThrow(message);
});

const functions = {
  runLock,
  runMatrix,
  converge,
  compare: (given: object) => compare("base", "head", given),
  replay: (given: object) => replay("counterexample.json", given),
};

test.each(Object.entries(functions))(
  "%s rejects an options argument that is not an object, and says what it got",
  async (name, run) => {
    for (const [given, what] of [
      [null, "null"],
      ["set-nx", "a string"],
      [["set-nx"], "an array"],
      [Promise.resolve({}), "a promise: await it"],
    ] as const) {
      const refused = await (run(given as never) as Promise<unknown>).catch((error: unknown) => error);
      expect(refused).toBeInstanceOf(UsageError);
      expect(String(refused)).toContain(
        `${name} takes its options as an object, such as { seed: 7 }, but got ${what}.`,
      );
    }
  },
);

test("compare() and replay() reject null or an unawaited promise, and say what they got", async () => {
  const pending = Promise.resolve({ kind: "lock" });
  await expect(compare(pending as never, "head")).rejects.toThrow("but got a promise: await it.");
  await expect(compare(null as never, "head")).rejects.toThrow(/^compare takes two results, .*, but got null\.$/);
  await expect(replay(pending as never)).rejects.toThrow(/^replay takes a counterexample, .*, but got a promise/);
  await expect(replay(null as never)).rejects.toThrow(UsageError);
});

const folder = mkdtempSync(join(tmpdir(), "holdfast-replay-"));
afterAll(() => rmSync(folder, { recursive: true }));

/**
 * The source of a counter CRDT. `merge` is its new count on receipt: the received count (a bug), or the greater of the
 * two (fixed).
 */
const type = (merge: string, fields = "") => `
  const replica = (count) => ({
    apply({ amount }) { count += amount; },
    export: () => count,
    receive(theirs) { count = ${merge}; },
    value: () => ({ count }),
    save: () => count,
  });
  export const createAdapter = () => ({
    name: "mine", style: "immutable", fields: [${fields}{ name: "count", type: "counter", decrements: false }],
    encodings: [{ name: "state", kind: "full" }], create: () => replica(0), load: (saved) => replica(saved),
  });`;

// Region cai adds 1, and then receives the count 0 from region fra.
const counterexample = {
  schema: "harness.counterexample/2" as const,
  crdt: { name: "mine", argument: "./mine.mjs" },
  regions: 2,
  deep: false,
  all: false,
  seed: 1,
  index: 0,
  oracle: "LOST-UPDATE",
  expected: "",
  actual: "",
  cells: [["count", "", ""] as [string, string, string]],
  encodings: ["state"],
  finish: 0,
  random: 0,
  steps: [
    { event: "operation" as const, region: "cai", kind: "increment", field: "count", amount: 1 },
    { event: "send" as const, region: "fra", to: "cai", encoding: "state", message: 0 },
    { event: "deliver" as const, message: 0 },
  ],
};
const inline = { cwd: folder, threads: 0 } as const;

beforeAll(() => {
  writeFileSync(join(folder, "mine.mjs"), type("theirs"));
  writeFileSync(join(folder, "mended.mjs"), type("Math.max(count, theirs)"));
  writeFileSync(join(folder, "grown.mjs"), type("theirs", '{ name: "title", type: "register", conflict: "any" }, '));
  writeFileSync(join(folder, "renamed.mjs"), type("theirs").replaceAll('"count"', '"stock"'));
});

describe("replaying a CRDT counterexample with replay()", () => {
  test("returns the failure, whether the counterexample is given as an object, a path or a URL", async () => {
    const file = join(folder, "found.json");
    writeFileSync(file, JSON.stringify(counterexample));
    for (const given of [counterexample, "found.json", pathToFileURL(file)]) {
      const { failure, message } = await replay(given, inline);
      expect(failure).toMatchObject({ oracle: "LOST-UPDATE", expected: "count is 1", actual: "0" });
      expect(message).toBe("When cai receives m0 from fra, count changes from 1 to 0. Expected: count is 1.");
    }
  });

  test("returns no failure once the CRDT is fixed", async () => {
    const mended = { ...counterexample, crdt: { name: "mine", argument: "./mended.mjs" } };
    expect(await replay(mended, inline)).toEqual({ failure: undefined });
  });

  test("still returns the failure after a field was added to the CRDT, even from another working directory", async () => {
    const grown = { ...counterexample, crdt: { name: "mine", argument: "./elsewhere.mjs", module: "grown.mjs" } };
    writeFileSync(join(folder, "grown.json"), JSON.stringify(grown));
    const { failure } = await replay(join(folder, "grown.json"), { ...inline, cwd: tmpdir() });
    expect(failure).toMatchObject({ oracle: "LOST-UPDATE", expected: "count is 1" });
  });

  test("throws STALE_COUNTEREXAMPLE if the CRDT no longer supports the recorded steps", async () => {
    const renamed = { ...counterexample, crdt: { name: "mine", argument: "./renamed.mjs" } };
    await expect(replay(renamed, inline)).rejects.toMatchObject({
      code: "STALE_COUNTEREXAMPLE",
      message: expect.stringContaining('step 1: there is no "increment" of count'),
    });
    const encoded = { ...counterexample, encodings: ["state", "delta"] };
    await expect(replay(encoded, inline)).rejects.toMatchObject({ code: "STALE_COUNTEREXAMPLE" });
  });

  test("rejects a truncated file, a missing file and a missing CRDT module", async () => {
    writeFileSync(join(folder, "torn.json"), '{"schema": "harness.counter');
    await expect(replay("torn.json", inline)).rejects.toMatchObject({ exitCode: 64, code: "BAD_REPLAY" });
    await expect(replay("none.json", inline)).rejects.toMatchObject({ exitCode: 64, code: "NO_FILE" });
    const gone = { ...counterexample, crdt: { name: "gone", argument: "./gone.mjs" } };
    await expect(replay(gone, inline)).rejects.toMatchObject({ exitCode: 64 });
  });
});

test("the error for an unknown runLock option lists the config option only once", async () => {
  const error = await resolveLock({ zzz: 1 } as LockRunOptions).catch(String);
  expect(String(error).match(/\bconfig\b/g)).toHaveLength(1);
});
