// @module-tag own-process

import {
  cpSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  realpathSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test, vi } from "vitest";
import { readMergeInputs } from "../../harness/commands/merge/merge.ts";

vi.mock("../../harness/results/store.ts", async (original) => ({
  ...(await original<object>()),
  readResult: (folder) => JSON.parse(readFileSync(join(folder, "result.json"), "utf8")),
}));

const cwd = realpathSync(mkdtempSync(join(tmpdir(), "holdfast-merge-")));
beforeAll(() => {
  for (const name of ["converge-1", "converge-2"]) {
    mkdirSync(join(cwd, "shards", name), { recursive: true });
    writeFileSync(join(cwd, "shards", name, "result.json"), JSON.stringify({ kind: "converge", id: name }));
  }
  symlinkSync("converge-2", join(cwd, "shards/latest"));
});
afterAll(() => rmSync(cwd, { recursive: true }));

const sources = (...named: string[]) => readMergeInputs(named, cwd).map(({ source }) => source);

test("a run that a glob matches both directly and as latest is merged once", () => {
  const both = ["shards/converge-1", "shards/converge-2"];
  expect(sources(...both, "shards/latest")).toEqual(both);
  expect(sources("shards/latest", ...both)).toEqual(["shards/converge-2", "shards/converge-1"]);
  expect(sources("shards")).toEqual(both);
  expect(sources("shards", "shards/converge-1")).toEqual(both);
});

test("a run can be merged through a symbolic link", () => {
  expect(sources("shards/latest")).toEqual(["shards/latest"]);
});

test("harness merge ignores a copy of a run's folder, but keeps a different run with the same id", () => {
  for (const name of ["latest", "converge-1"]) {
    cpSync(join(cwd, "shards/converge-1"), join(cwd, "parts/a", name), { recursive: true });
  }
  mkdirSync(join(cwd, "parts/b/converge-1"), { recursive: true });
  const other = { kind: "converge", id: "converge-1", durationMs: 5 };
  writeFileSync(join(cwd, "parts/b/converge-1/result.json"), JSON.stringify(other));
  expect(sources("parts/a/latest", "parts")).toEqual(["parts/a/converge-1", "parts/b/converge-1"]);
});
