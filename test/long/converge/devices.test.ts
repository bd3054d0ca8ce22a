import { cpSync, mkdirSync, symlinkSync } from "node:fs";
import { join, resolve } from "node:path";
import { execa } from "execa";
import { expect, test } from "vitest";
import { mergeRuns } from "../../../harness/converge/merge-shards.ts";
import { search } from "../../fixtures/converge/search-fixture.ts";
import { bin, folderForTest } from "../../support/run-harness.ts";

test("an emitted test of devices fails until the application is fixed", async () => {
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

test("two shards of devices find what one run finds", async () => {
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
