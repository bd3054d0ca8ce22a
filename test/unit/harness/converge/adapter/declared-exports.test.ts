import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { declaresAdapter } from "../../../../../harness/converge/adapter/declared-exports.ts";
import { folderForTest } from "../../../../support/run-harness.ts";

test.each([
  [true, "mjs", "export const createAdapter = () => {};"],
  [true, "mjs", 'export { make as createAdapter } from "./other.js";'],
  [true, "mjs", "export default { async createAdapter() {} };"],
  [true, "mjs", "const crdt = { createAdapter }; export default crdt;"],
  [true, "cjs", "module.exports = { createAdapter };"],
  [true, "cjs", "exports.createAdapter = make;"],
  [true, "ts", "await 0; export const createAdapter = (): void => {};"],
  [true, "ts", 'import { defineCrdt } from "holdfast"; export default defineCrdt({} as never);'],
  [true, "mjs", 'export * from "./adapter.mjs";'],
  [true, "mjs", 'export { default } from "./adapter.mjs";'],
  [true, "cjs", 'module.exports = require("./adapter.mjs");'],
  [true, "ts", 'export * from "./adapter.mjs";'],
  [true, "ts", 'export { createAdapter } from "./adapter.mjs";'],
  [true, "ts", 'export { default } from "./adapter.mjs";'],
  [true, "ts", 'import crdt from "./adapter.mjs"; export default crdt;'],
  [true, "mjs", 'import crdt from "./adapter.mjs"; export default crdt;'],
  [false, "mjs", 'import { application } from "./adapter.mjs"; export default application;'],
  [false, "ts", 'export { application as default } from "./adapter.mjs";'],
  [false, "cjs", "exports.createAdapter = make; if (isApp) module.exports = defineReplicas({});"],
  [false, "ts", 'export * from "./adapter.mjs"; export { default } from "./replicas.mjs";'],
  [false, "mjs", 'export * from "./adapter.mjs"; export default defineReplicas({});'],
  [false, "mjs", 'export * from "./module.mjs";'],
  [false, "mjs", 'import { createAdapter } from "@socket.io/redis-adapter"; // export { createAdapter }'],
  [false, "mjs", "export function createAdapter() {} export default defineReplicas({});"],
  [false, "mjs", "export function createAdapter( {"],
])(
  "a module is recognised as a CRDT adapter if its source exports createAdapter (%s for the %s file `%s`)",
  async (expected, extension, code) => {
    const path = join(folderForTest(), `module.${extension}`);
    writeFileSync(path, code);
    writeFileSync(join(path, "../adapter.mjs"), "export function createAdapter() {} export default { createAdapter };");
    expect(await declaresAdapter(path)).toBe(expected);
  },
);
