import { join } from "node:path";
import { expect, test } from "vitest";
import { exploreResultSchema } from "../../harness/results/explore-schema.ts";
import { folderForTest, latestRun, startHarness } from "../e2e/run-harness.ts";

const violated = ({ properties }) => properties.filter(({ state }) => state === "violated").map(({ name }) => name);

test("the aimed schedules find a release that does not check its owner, and the replay gets the same verdict", async () => {
  const cwd = folderForTest();
  const args = ["explore", "--lock", "broken-get-then-del", "--schedules", "1", "--json"];
  const { exitCode, stdout, stderr } = await startHarness(args, cwd);
  expect(exitCode, stderr).toBe(1);
  const result = exploreResultSchema.parse(JSON.parse(stdout));
  expect(violated(result)).toContain("ownership");
  expect(result.defects[0].steps).toEqual(["Worker 1 sent its first DEL, and it reached Redis 1.3 s late."]);
  const again = await startHarness(["replay", join(latestRun(cwd), "defect-1.json"), "--virtual", "--json"], cwd);
  expect(violated(JSON.parse(again.stdout))).toContain("ownership");
});
