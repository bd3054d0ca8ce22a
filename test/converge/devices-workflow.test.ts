// @module-tag long
// @module-tag build

import { cpSync, mkdirSync, symlinkSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { execa } from "execa";
import { expect, test } from "vitest";
import { mergeRuns } from "../../harness/converge/merge-shards.ts";
import { defineTags, searchFiles } from "../fixtures/converge/search-files.ts";
import { search } from "../fixtures/converge/search-fixture.ts";
import { bin, folderForTest } from "../support/run-harness.ts";

test("the --emit-test regression test of a sync app fails until the app is fixed", async () => {
  const cwd = folderForTest();
  const node = (...args) => execa(process.execPath, args, { cwd, reject: false });
  cpSync("examples/sync-websocket", cwd, { recursive: true });
  mkdirSync(join(cwd, "node_modules"));
  symlinkSync(resolve("."), join(cwd, "node_modules/holdfast"));
  await node(bin, "converge", "--crdt", "./replicas.js", "--seed", "1", "--index", "0", "--emit-test", "a.test.mjs");
  expect(await node("a.test.mjs")).toMatchObject({
    exitCode: 1,
    stdout: expect.stringContaining("iad differs from cai"),
  });
  cpSync(join(cwd, "fixed.js"), join(cwd, "broken.js"));
  expect((await node("a.test.mjs")).exitCode).toBe(0);
});

test("two merged shards of a sync app's search report the same failures as an unsharded run", async () => {
  const plan = { crdts: [{ name: "list", path: resolve("examples/sync-websocket/replicas.js") }], schedules: 20 };
  const parts = [];
  for (const index of [0, 1]) {
    const shard = { index, count: 2 };
    parts.push({ shard, run: await search("", {}, { ...plan, shard }) });
  }
  const { events, failed, failures } = (await search("", {}, plan)).crdt;
  expect(failures).not.toEqual([]);
  expect(mergeRuns(parts, { names: ["list"], schedules: 20 }).crdts[0]).toMatchObject({ events, failed, failures });
});

/**
 * An application whose check fails at the eighth tag, so its counterexample takes dozens of attempts to shrink.
 * Each replica blocks its thread when it starts.
 */
const defineSlowApplication = (startMs) =>
  defineTags(
    'environment: "node", check: (tags) => Object.keys(tags).length < 8',
    `Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ${startMs});`,
  );

test("counterexample shrinking is cut short for a slow application, even without --time", async () => {
  const { crdt } = await searchFiles({ "replicas.mjs": defineSlowApplication(300) }, { schedules: 8, ops: 90 });
  expect(crdt.failed["VIEW-CHECK"]).toBeGreaterThan(1);
  expect(crdt.failures).toMatchObject([{ shrinkingCutShort: true }]);
}, 180_000);

test("after SIGTERM, harness converge on a slow application reports one failure of each kind and exits", async () => {
  const cwd = folderForTest();
  writeFileSync(join(cwd, "replicas.mjs"), defineSlowApplication(100));
  const args = "converge --crdt ./replicas.mjs --seed 1 --threads 1 --time 10m --json".split(" ");
  const child = execa(process.execPath, [bin, ...args], { cwd, reject: false, forceKillAfterDelay: false });
  for await (const line of child.iterable({ from: "stderr" }))
    if (!child.nodeChildProcess.killed && /[1-9]\d* violations/.test(line)) child.kill("SIGTERM");
  const { stdout, stderr } = await child;
  expect(stdout, stderr).not.toBe("");
  const { status, crdts } = JSON.parse(stdout);
  expect([status, crdts[0].failures.length]).toEqual(["failed", 1]);
  expect(crdts[0].failures[0].steps.length).toBeGreaterThanOrEqual(8);
}, 180_000);

test("--time abandons a schedule that would take many times as long, and does not count it", async () => {
  const text = defineTags(
    `environment: "node", restarts: false,
    actions: { tag(app, pick) { app[pick.fresh()] = 1; } },
    view(app) { if (Object.keys(app).length > 2) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 500); return app; }`,
  );
  const { crdt } = await searchFiles({ "replicas.mjs": text }, { schedules: undefined, timeMs: 2_000, ops: 600 });
  expect(crdt.elapsedMs).toBeLessThan(10_000);
  expect(crdt.reached.operations).toBeLessThan(20);
}, 180_000);

test("a convergence search warns that it exceeded --time if loading the app and shrinking took too long", async () => {
  const { warnings } = await searchFiles(
    { "replicas.mjs": defineSlowApplication(300) },
    { schedules: undefined, timeMs: 3_000, ops: 90 },
  );
  expect(warnings).toContainEqual(expect.stringMatching(/--time is 3 ?s, but the run took/));
}, 180_000);

test.each(["Database", "DatabaseSync"])(
  "Temporal and the time functions of SQLite's %s use the simulated device's clock, even in a column default",
  async (name) => {
    const text = defineTags(
      `environment: "node", check() {
      const { at, ms, type } = insert.get();
      assert.deepEqual([at, ms, type], [new Date().toISOString().slice(0, 19).replace("T", " "), Date.now(), "integer"]);
      assert.equal(Temporal.Now.instant().epochMilliseconds, Date.now());
    }`,
      `import { ${name} } from "node:sqlite"; const db = new ${name}("app.db");
    db.exec("CREATE TABLE IF NOT EXISTS log (at DEFAULT CURRENT_TIMESTAMP); CREATE INDEX IF NOT EXISTS days ON log (date(at))");
    const insert = db.prepare("INSERT INTO log DEFAULT VALUES RETURNING at, round(unixepoch('subsec') * 1000) AS ms, typeof(unixepoch()) AS type");`,
    );
    expect(await searchFiles({ "replicas.mjs": text }, { schedules: 20 })).toMatchObject({
      causes: [],
      status: "passed",
    });
  },
);
