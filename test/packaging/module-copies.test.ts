// @module-tag build

import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { execa } from "execa";
import { beforeAll, expect, test } from "vitest";
import { bundleProgram } from "../bundle.ts";

const COUNTER = "let calls = 0; exports.createLock = () => ++calls;";
const ES_COUNTER = "let calls = 0; export const createLock = () => ++calls;";

const helpers = {
  "job.cjs": "exports.perform = () => {};",
  "count.cjs": COUNTER,
  "count.mjs": ES_COUNTER,
  "count.ts": ES_COUNTER,
  "count.json": '{ "calls": 0 }',
  "node_modules/count/index.js": COUNTER,
  "make.js": "module.exports = (calls) => ({ createLock: () => ++calls });",
  "back.cjs": 'const { state } = require("./cycle.cjs"); exports.createLock = () => ++state.calls;',
  "node_modules/compiled/index.js": "exports.__esModule = true; exports.default = (calls) => () => ++calls;",
  "never.mjs": "await new Promise(() => setInterval(() => {}, 1000));",
  "node_modules/ticks/index.js":
    "let calls = 0; exports.createLock = () => calls; for (const ms of [500, 1500]) setTimeout(() => ++calls, ms);",
  "program.cjs": `if (!module.parent) throw new Error("runs as a program"); ${COUNTER}`,
  "node_modules/id/index.js": "exports.id = Math.random();".padEnd(1_000_000),
  "id-of-package.cjs": 'const { id } = require("id"); exports.createLock = () => id;',
  "decorator.ts": `type Context = ClassMethodDecoratorContext; ${ES_COUNTER}`,
  "syntax.ts": "export const = 1;",
  "throws.cjs": 'throw new Error("no database");',
};

/** Lock modules whose `createLock` returns how many times it has been called in the process. */
const locks = {
  "re-export.cjs": 'module.exports = require("./count.cjs");',
  "spread.cjs": 'module.exports = { ...require("./re-export.cjs") };',
  "call.js": 'module.exports = require("./make")(0);',
  "json.cjs": 'const state = require("./count.json"); exports.createLock = () => ++state.calls;',
  "cycle.cjs": 'exports.state = { calls: 0 }; module.exports = require("./back.cjs");',
  "imported-and-required.mjs": 'export { createLock } from "./re-export.cjs"; import "./count.cjs";',
  "re-export.ts": 'export { createLock } from "./re-export.cjs";',
  "default-of-package.ts": 'import make from "compiled"; export const createLock = make(0);',
  "waits.mjs": `await new Promise((resolve) => setTimeout(resolve, 20)); ${ES_COUNTER}`,
  "waits.ts": `await new Promise((resolve) => setImmediate(resolve)); ${ES_COUNTER}`,
  "own-timer.mjs":
    "let calls = 0; export const createLock = () => calls; for (const ms of [500, 1500]) setTimeout(() => ++calls, ms);",
  "timer-of-package.mjs": 'export { createLock } from "ticks";',
  "late-require.cjs": 'exports.createLock = () => require("./count.cjs").createLock();',
  "late-package.cjs": 'exports.createLock = () => require("count").createLock();',
  "early-and-late.cjs":
    'const early = require("./count.cjs"); exports.createLock = () => require("./count.cjs") === early && early.createLock();',
  "not-main.cjs": `if (require.main === module) throw new Error("runs as a program"); ${COUNTER}`,
  "has-parent.cjs": 'module.exports = require("./program.cjs");',
  "function.js": "let calls = 0; module.exports = () => {}; module.exports.createLock = () => ++calls;",
  "imports-holdfast.ts": `import { explore } from "holdfast"; explore.name; ${ES_COUNTER}`,
  "late-import.cjs": 'exports.createLock = async () => (await import("./count.mjs")).createLock();',
  "late-import.mjs": 'export const createLock = async () => (await import("./re-export.cjs")).createLock();',
  "late-import.ts": 'export const createLock = async () => (await import("./count.ts")).createLock();',
  "late-es-module.ts": 'export const createLock = async () => (await import("./count.mjs")).createLock();',
};

const names = ["throws.cjs", "never.mjs", "id-of-package.cjs", "decorator.ts", "syntax.ts", ...Object.keys(locks)];

let lines: string[] = [];
const resultOf = (name: string): unknown => JSON.parse(lines[names.indexOf(name)]!);

// Vitest has its own module loader, so the modules are loaded in a separate process.
beforeAll(async () => {
  const folder = mkdtempSync(join(tmpdir(), "holdfast-copies-"));
  try {
    for (const [name, text] of Object.entries({ ...helpers, ...locks })) {
      mkdirSync(dirname(join(folder, name)), { recursive: true });
      writeFileSync(join(folder, name), text);
    }
    const program = await bundleProgram("test/support/programs/count-in-copies.ts");
    const files = ["job.cjs", ...names].map((name) => join(folder, name));
    const { stdout } = await execa(process.execPath, [program, ...files], { env: { HOLDFAST_CACHE: folder } });
    lines = stdout.split("\n");
  } finally {
    rmSync(folder, { recursive: true });
  }
});

test.each(Object.keys(locks))("each simulated process gets exactly one private copy of the module %s", (name) => {
  expect(resultOf(name)).toEqual({ counts: [1, 1, 1, 1, 2, 2, 2, 2], isRestored: true });
});

test("a large package is evaluated only once per simulated worker, so a random id that it creates stays the same", () => {
  const [first, second, ...later] = (resultOf("id-of-package.cjs") as { counts: number[] }).counts;
  expect(first).not.toBe(second);
  expect(later).toEqual([first, second, first, second, first, second]);
});

test.each([
  ["decorator.ts", /^Error: \S+ could not be loaded: it uses a standard \(TC39\) decorator/],
  ["syntax.ts", /^Error: \S+ could not be loaded: [^/]*\(line 1\)$/],
])("the error for a module that cannot be compiled names the file only once: %s", (name, message) => {
  expect(resultOf(name)).toEqual({ counts: expect.stringMatching(message), isRestored: true });
});

test("a module that throws while loading reports its error, and the simulation's state is restored", () => {
  expect(resultOf("throws.cjs")).toEqual({ counts: expect.stringContaining("no database"), isRestored: true });
});

test("a module whose top-level await never settles fails with 'never finishes loading'", () => {
  expect(resultOf("never.mjs")).toEqual({
    counts: expect.stringContaining("never finishes loading"),
    isRestored: true,
  });
});
