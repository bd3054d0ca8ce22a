// @module-tag long
// @module-tag build

import { cpSync, existsSync, readdirSync, readFileSync, statSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, test } from "vitest";
import { type MatrixResult, matrixResultSchema } from "../../../harness/results/matrix-schema.ts";
import { readResult } from "../../../harness/results/store.ts";
import { folderForTest, latestRun, leftoversOf, startHarness, until } from "../../support/run-harness.ts";

const verdicts = ({ cells }: MatrixResult) =>
  Object.fromEntries(cells.map(({ lock, scenario, verdict }) => [`${lock} ${scenario}`, verdict]));

describe("harness matrix", () => {
  test("gives a verdict for each lock and scenario, and stores histories that can be checked again", async () => {
    const cwd = folderForTest();
    const locks = ["--lock", "set-nx", "--lock", "broken-get-then-del"];
    const scenarios = ["--scenario", "slow-job", "--scenario", "delayed-delete"];
    const { exitCode, stdout, stderr } = await startHarness(
      ["matrix", "--json", "--seed", "3", "--reporter", "html,junit,markdown", ...locks, ...scenarios],
      cwd,
    );
    expect(exitCode, stderr).toBe(0);
    const result = matrixResultSchema.parse(JSON.parse(stdout));
    expect(result.status).toBe("passed");
    expect(verdicts(result)).toEqual({
      "set-nx slow-job": "broke",
      "set-nx delayed-delete": "held",
      "broken-get-then-del slow-job": "broke",
      "broken-get-then-del delayed-delete": "broke",
    });
    const [slow] = result.cells;
    expect(slow).toMatchObject({
      n: 1,
      broke: 1,
      replay: "npx harness matrix --lock set-nx --scenario slow-job --seed 3",
    });
    expect(slow?.checks).toContain("exclusion");
    expect(slow?.evidence[0]?.evidence.length).toBeGreaterThan(2);
    expect(result.cells.at(-1)?.checks).toContain("ownership");

    const folder = latestRun(cwd);
    const cells = readdirSync(join(folder, "cells"));
    expect(cells).toHaveLength(4);
    for (const cell of cells) {
      expect(readdirSync(join(folder, "cells", cell)).sort()).toEqual(["cell.json", "history.ndjson", "plan.json"]);
    }
    expect(readFileSync(join(folder, "report.html"), "utf8")).toContain("broken-get-then-del");
    expect(readFileSync(join(folder, "report.md"), "utf8")).toContain("delayed-delete");
    expect(readFileSync(join(folder, "junit.xml"), "utf8")).toContain("matrix set-nx");

    const again = await startHarness(["check", folder, "--json"], cwd);
    expect(verdicts(JSON.parse(again.stdout) as MatrixResult)).toEqual(verdicts(result));
    const failing = await startHarness(["matrix", "--resume", folder, "--fail-on", "broke", "--quiet"], cwd);
    expect(failing.exitCode).toBe(1);
    expect(failing.stdout).toContain("set-nx in slow-job");
    const resumed = await startHarness(["matrix", "--resume", folder, "--json"], cwd);
    expect(resumed.exitCode).toBe(1);
    expect((JSON.parse(resumed.stdout) as MatrixResult).config).toEqual({ ...result.config, failOn: ["broke"] });
  });

  test("is UNKNOWN, with the reason, if no scenario applies to the lock", async () => {
    const cwd = folderForTest();
    const { exitCode, stdout } = await startHarness(
      ["matrix", "--lock", "set-nx", "--scenario", "hole-1-of-5", "--reporter", "terminal"],
      cwd,
    );
    expect(exitCode).toBe(2);
    expect(stdout).toMatch(/^UNKNOWN +Every test was inconclusive/m);
    expect(stdout).toContain("No case applies, such as set-nx in hole-1-of-5: ");
  });

  test.each([
    [["--scenario", "slow-jbo"], /no such matrix case\. Did you mean "slow-job"\?/],
    [["--lock", "set-nxx"], /no such lock\. Did you mean "set-nx"\?/],
    [["--fail-on", "brok"], /Did you mean "broke"\?/],
    [["--shard", "3/2"], /write 2\/5/],
    [["--lock", "set-nx", "--lock", "set-nx"], /given twice/],
    [["--resume", "nowhere"], /There is no run at/],
  ])("rejects the arguments %j and writes no files", async (args, message) => {
    const cwd = folderForTest();
    const { exitCode, stderr } = await startHarness(["matrix", ...args], cwd);
    expect(exitCode).toBe(64);
    expect(stderr).toMatch(message);
    expect(readdirSync(cwd)).toEqual([]);
  });

  test("lists the planned faults with --dry-run, and plans half of the cells with --shard 1/2", async () => {
    const cwd = folderForTest();
    const args = ["matrix", "--dry-run", "--lock", "set-nx", "--seed", "1"];
    const [whole, half] = await Promise.all([startHarness(args, cwd), startHarness([...args, "--shard", "1/2"], cwd)]);
    expect(whole.stdout).toContain("worker-stop(on=grant, after=50ms, for=1.6s, target=worker:1)");
    const count = (text: string) => Number(/^(\d+) cells/.exec(text)?.[1]);
    expect(count(half.stdout)).toBe(Math.ceil(count(whole.stdout) / 2));
    expect(readdirSync(cwd)).toEqual([]);
  });

  test("keeps finished cells after Ctrl-C, and runs only the remaining ones with --resume", async () => {
    const cwd = folderForTest();
    const scenarios = ["script-flush", "kill-holder", "slow-job"].flatMap((name) => ["--scenario", name]);
    const harness = startHarness(["matrix", "--lock", "set-nx", ...scenarios, "--side-by-side", "1"], cwd);
    const pid = harness.pid!;
    const ended = () =>
      existsSync(join(latestRun(cwd), "cells"))
        ? readdirSync(join(latestRun(cwd), "cells"))
            .map((name) => join(latestRun(cwd), "cells", name, "cell.json"))
            .filter((file) => existsSync(file))
        : [];
    await until(() => ended().length > 0);
    process.kill(pid, "SIGINT");
    expect((await harness).exitCode).toBe(130);
    await until(() => leftoversOf(`matrix-${pid}-`).length === 0);
    const folder = latestRun(cwd);
    const result = readResult(folder) as MatrixResult;
    expect(result.status).toBe("interrupted");
    const kept = ended().map((file) => [file, statSync(file).mtimeMs] as const);
    expect(result.cells).toHaveLength(kept.length);
    expect(kept.length).toBeLessThan(3);

    const resumed = await startHarness(["matrix", "--resume", "harness-results/latest", "--json"], cwd);
    expect(resumed.exitCode, resumed.stderr).toBe(0);
    expect((JSON.parse(resumed.stdout) as MatrixResult).cells).toHaveLength(3);
    expect(kept.map(([file]) => [file, statSync(file).mtimeMs])).toEqual(kept);
  });
});

test("harness merge combines matrix shards with their histories, and rejects a cell that appears in two shards", async () => {
  const cwd = folderForTest();
  const of = ["--lock", "set-nx", "--scenario", "slow-job,delayed-delete", "--seed", "3"];
  const part = (number: number, out: string) =>
    startHarness(["matrix", ...of, "--shard", `${number}/2`, "--out", out, "--reporter", "html"], cwd);
  await Promise.all([part(1, "parts/one"), part(2, "parts/two")]);
  const { stdout, stderr, exitCode } = await startHarness(["merge", "parts", "--json"], cwd);
  expect(stderr).toBe("");
  expect(exitCode).toBe(0);
  const result = matrixResultSchema.parse(JSON.parse(stdout));
  expect(result.cells.map(({ scenario, verdict }) => [scenario, verdict])).toEqual([
    ["slow-job", "broke"],
    ["delayed-delete", "held"],
  ]);
  expect(result).toMatchObject({ status: "passed", warnings: [], seed: 3 });
  expect(result.shards?.map(({ shard }) => shard)).toEqual(["1/2", "2/2"]);
  const latest = join(cwd, "harness-results", "latest");
  expect(readdirSync(join(latest, "cells"))).toHaveLength(2);
  // `harness check` can judge the merged matrix again from its histories.
  const again = matrixResultSchema.parse(JSON.parse((await startHarness(["check", "--json"], cwd)).stdout));
  expect(again.cells.map(({ verdict }) => verdict)).toEqual(["broke", "held"]);

  const [two] = readdirSync(join(cwd, "parts/two")).filter((name) => name.startsWith("matrix-"));
  const [one] = readdirSync(join(cwd, "parts/one")).filter((name) => name.startsWith("matrix-"));
  cpSync(join(cwd, "parts/one", one!, "cells"), join(cwd, "parts/two", two!, "cells"), { recursive: true });
  const conflict = await startHarness(["merge", "parts"], cwd);
  expect(conflict).toMatchObject({ exitCode: 64, stderr: expect.stringContaining("appears in two shards") });
});
