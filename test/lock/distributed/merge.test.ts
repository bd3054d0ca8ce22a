// @module-tag long
// @module-tag build

import { existsSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { type ConvergeResult, convergeResultSchema } from "../../../harness/results/converge-schema.ts";
import { lockResult } from "../../fixtures/results/lock-result.ts";
import { folderForTest, startHarness } from "../../support/run-harness.ts";

const campaign = ["converge", "--crdt", "row-lww,document", "--schedules", "50", "--seed", "7", "--threads", "1"];
const parse = (text: string): ConvergeResult => convergeResultSchema.parse(JSON.parse(text));

test("merging a convergence search's shards from CI artifacts gives the unsharded result", async () => {
  const cwd = folderForTest();
  const whole = parse((await startHarness([...campaign, "--json"], cwd)).stdout);
  await Promise.all(
    [1, 2, 3].map((number) =>
      startHarness([...campaign, "--shard", `${number}/3`, "--out", `artifacts/part-${number}/harness-results`], cwd),
    ),
  );
  const { stdout, exitCode, stderr } = await startHarness(["merge", "artifacts", "--json"], cwd);
  expect(stderr).toBe("");
  expect(exitCode).toBe(1);
  const merged = parse(stdout);
  expect(merged.crdts.map(({ schedules }) => schedules)).toEqual([50, 50]);
  expect(JSON.stringify(merged.crdts.map(({ failures }) => failures))).toBe(
    JSON.stringify(whole.crdts.map(({ failures }) => failures)),
  );
  expect(merged.findings).toEqual(whole.findings);
  expect(merged).toMatchObject({
    status: "failed",
    statusReason: whole.statusReason,
    replay: whole.replay.replace(" --threads 1", ""),
  });
  expect(merged.shards?.map(({ shard }) => shard)).toEqual(["1/3", "2/3", "3/3"]);
  const latest = join(cwd, "harness-results", "latest");
  expect(readdirSync(latest)).toEqual(expect.arrayContaining(["plan.json", "report.html", "result.json"]));
  const { shard } = JSON.parse(readFileSync(join(latest, "plan.json"), "utf8"));
  expect(shard).toBeUndefined();
  for (const { file } of merged.crdts.flatMap(({ failures }) => failures)) {
    expect(existsSync(join(latest, file!))).toBe(true);
  }

  const merge = (...names: string[]) => startHarness(["merge", ...names.map((name) => `artifacts/${name}`)], cwd);
  const missing = await merge("part-1", "part-3");
  expect(missing).toMatchObject({ exitCode: 64, stderr: expect.stringContaining("Shard 2/3 is missing") });
  await startHarness([...campaign, "--shard", "2/3", "--out", "artifacts/again"], cwd);
  expect((await merge("")).stderr).toContain("Shard 2/3 is given twice");
  const other = [...campaign.slice(0, -3), "8", "--shard", "2/3", "--out", "artifacts/other"];
  await startHarness(other, cwd);
  expect((await merge("part-1", "other", "part-3")).stderr).toContain("seed is 7 in the first and 8 in the second");
});

test.each([
  [["merge"], "needs DIR"],
  [["merge", "nowhere"], "There is no result in"],
  [["matrix", "--shard", "1/2"], "Give every shard the same --seed"],
  [["converge", "--shard", "1/2"], "Give every shard the same --seed"],
  [["converge", "--shard", "1/2", "--seed", "7", "--zoo"], "cannot be sharded"],
])("the invalid shard or merge command %j exits with 64 and writes no files", async (args, message) => {
  const cwd = folderForTest();
  const { stderr, exitCode } = await startHarness(args, cwd);
  expect(stderr).toContain(message);
  expect(exitCode).toBe(64);
  expect(readdirSync(cwd)).toEqual([]);
});

test("harness merge rejects a result that is not a shard", async () => {
  const cwd = folderForTest();
  await startHarness(["converge", "--schedules", "20", "--seed", "7"], cwd);
  const { stderr, exitCode } = await startHarness(["merge", "harness-results"], cwd);
  expect(stderr).toContain("is a complete campaign");
  expect(exitCode).toBe(64);
});

test("harness merge rejects lock results and suggests harness worker --join", async () => {
  const cwd = folderForTest();
  for (const name of ["one", "two"]) {
    mkdirSync(join(cwd, name));
    writeFileSync(join(cwd, name, "result.json"), JSON.stringify({ ...lockResult(), id: name }));
  }
  const { exitCode, stderr } = await startHarness(["merge", "one", "two"], cwd);
  expect(stderr).toContain("Results of kind lock cannot be merged: they are not shards.");
  expect(stderr).toContain("harness worker --join");
  expect(exitCode).toBe(64);
});
