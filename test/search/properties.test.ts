import assert from "node:assert";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, expect, test } from "vitest";
import {
  errorToViolation,
  findUserSourceLocation,
  instrumentAssert,
  isAssertionError,
  readAssertionSource,
} from "../../harness/search/properties.ts";

const folder = mkdtempSync(join(tmpdir(), "holdfast-properties-"));
afterAll(() => rmSync(folder, { recursive: true }));
let files = 0;

test.each([
  ["    at pay (/app/pay.ts:12:34)", "/app/pay.ts:12"],
  ["    at /app/pay.ts:12:3", "/app/pay.ts:12"],
  ["    at async file:///my%20app/pay.ts:12:3", "/my app/pay.ts:12"],
  [
    "    at run (/app/node_modules/holdfast/dist/workloads/a.js:1:2)",
    "/app/node_modules/holdfast/dist/workloads/a.js:1",
  ],
  ["    at send (/app/node_modules/ioredis/a.js:1:2)", "/app/outer.ts:9"],
  ["    at run (/holdfast/dist/chunks/a.js:1:2)", "/app/outer.ts:9"],
  ["    at run (node:internal/timers:1:2)", "/app/outer.ts:9"],
  ["failed at /app/pay.ts:12:3", "/app/outer.ts:9"],
  ["    at /app/pay.ts:12:3 it failed", "/app/outer.ts:9"],
])("an error's location is its innermost stack frame in user code: %s", (line, place) => {
  expect(findUserSourceLocation(`Error: no\n${line}\n    at main (/app/outer.ts:9:1)`)).toBe(place);
});

test.each([
  ['assert.equal(sent(), 1, "sent twice");', "assert.equal(sent(), 1)"],
  ["assert.deepEqual([1, 2], { a: 1, b: 2 }); other();", "assert.deepEqual([1, 2], { a: 1, b: 2 })"],
  ['assert(isPaid(a, b), "not paid");', "assert(isPaid(a, b))"],
  ['assert.ok(paid, "not paid");', "assert.ok(paid)"],
  ["if (done) assert.equal(a, 'x), \\'y', `no`);", "assert.equal(a, 'x), \\'y')"],
  ['assert.equal("a, \\"b)", `c, \\`d)`, "no");', 'assert.equal("a, \\"b)", `c, \\`d)`)'],
  ["assert.equal(\n    sent(),\n    1,\n  );", "assert.equal(sent(), 1)"],
  ["assert.ok(\n    paid\n  );", "assert.ok(paid)"],
  ['jobs.map(() => expect(a, "b", c).toBe(1));', 'expect(a, "b", c).toBe(1)'],
  ['log("assert"); reassert(); assert(a)', "assert(a)"],
  ["  check(a, b, c)", "check(a, b, c)"],
  [`assert(${"a".repeat(200)})`, `assert(${"a".repeat(92)}…`],
])("an assertion is named after its source code, without its message argument: %j", (code, name) => {
  const file = join(folder, `${++files}.ts`);
  writeFileSync(file, `${"before();\n".repeat(11)}${code}\nafter();\n`);
  expect(readAssertionSource(`${file}:12`)).toBe(name);
});

test("an assertion whose source line is missing is named by its file and line", () => {
  writeFileSync(join(folder, "empty.ts"), "");
  expect(readAssertionSource(join(folder, "empty.ts:3"))).toBe(join(folder, "empty.ts:3"));
});

const failed = (message) => new assert.AssertionError({ message });

test("isAssertionError recognises only errors from node:assert and expect", () => {
  expect([failed("no"), Object.assign(new Error(), { matcherResult: {} })].map(isAssertionError)).toEqual([true, true]);
  expect([new Error("no"), { name: "AssertionError" }, undefined].map(isAssertionError)).toEqual([false, false, false]);
});

test.each([
  [failed("\u001b[31mpaid twice\u001b[39m\n"), "paid twice"],
  [
    failed("The expression evaluated to a falsy value:\n\n  wrong(code)\n"),
    "The expression evaluated to a falsy value",
  ],
  [new TypeError("no id"), "TypeError: no id"],
  [new Error("no fetch", { cause: new Error("refused") }), "Error: no fetch (refused)"],
  [{ code: 7 }, "It threw { code: 7 }"],
])("any value that a simulation throws becomes a violation with a readable message (%#)", (error, message) => {
  expect(errorToViolation(error, "paid once", 5)).toMatchObject({ property: "paid once", message, atMs: 5 });
});

test("the simulator's wrapper for node:assert records each assertion's source line, except inside another property's check, and still throws on failure", () => {
  const places = [];
  let wantsPlace = true;
  const watched = instrumentAssert(
    assert,
    () => wantsPlace,
    (place) => places.push(place),
  );
  watched(true);
  watched.strict.equal(1, 1);
  expect(() => watched.deepEqual(1, 2)).toThrow(assert.AssertionError);
  expect(new Set(places).size).toBe(3);
  for (const place of places) expect(place).toMatch(/properties\.test\.ts:\d+$/);
  wantsPlace = false;
  expect(() => watched.ok(false, "no")).toThrow("no");
  expect(places).toHaveLength(3);
  for (const name of ["AssertionError", "name", "call"]) expect(watched[name]).toBe(assert[name]);
});
