// @module-tag gate
// @module-tag build

// Without `environment`, each replica still has its own copy of the application's modules.
import { expect, test } from "vitest";
import { defineTags, searchFiles } from "../fixtures/converge/search-files.ts";
import { search } from "../fixtures/converge/search-fixture.ts";

test.each([
  ["fails if it works only because replicas share it", {}, "failed", [expect.stringContaining("sharesModules")]],
  ["passes if it observes remote timestamps", { observes: true }, "passed", []],
  [
    "passes beside a device id that a shared module would mix up",
    { observes: true, keepsIdInModule: true },
    "passed",
    [],
  ],
])("a clock in a module-level variable %s", async (_, options, status, warnings) => {
  expect(await search("apps/module-clock", options, { schedules: 16 })).toMatchObject({ status, warnings });
});

test.each(["yjs", "automerge", "loro"])(
  "replicas can start from one %s document that the definition builds",
  async (library) => {
    expect((await search("apps/starting-document", { library }, { schedules: 12 })).status).toBe("passed");
  },
);

test("each replica has its own packages, and an imported module draws its own random id", async () => {
  const run = await searchFiles(
    {
      "node_modules/owners/index.js": "let owner; module.exports = { set: (app) => (owner = app), get: () => owner };",
      "device.mjs": "export const id = crypto.randomUUID();",
      "replicas.mjs": defineTags(
        `create: () => owners.set({}),
       actions: { tag(app, pick) { assert.equal(owners.get(), app); app[pick.fresh()] = id; } },
       checkAtRest: (view, history) => new Set(Object.values(view)).size === new Set(history.map((act) => act.replica)).size`,
        'import owners from "owners"; import { id } from "./device.mjs";',
      ),
    },
    { schedules: 12 },
  );
  expect(run.status).toBe("passed");
});

test("top-level code that starts a process needs sharesModules", async () => {
  const head = 'import { execSync } from "node:child_process"; execSync("true");';
  await expect(searchFiles({ "replicas.mjs": defineTags("", head) })).rejects.toThrow("add `sharesModules: true`");
  expect((await searchFiles({ "replicas.mjs": defineTags("sharesModules: true", head) })).status).toBe("passed");
});
