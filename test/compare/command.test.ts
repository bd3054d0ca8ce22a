// @module-tag long
// @module-tag build

import { existsSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, test } from "vitest";
import { type CompareResult, compareResultSchema } from "../../harness/results/compare-schema.ts";
import type { Result } from "../../harness/results/result-schema.ts";
import { benchResult } from "../fixtures/results/bench-result.ts";
import { noisyLockResult } from "../fixtures/results/compare-result.ts";
import { convergeResult, failedConvergeResult } from "../fixtures/results/converge-result.ts";
import { lockResult, overlapFinding } from "../fixtures/results/lock-result.ts";
import { matrixResult } from "../fixtures/results/matrix-result.ts";
import { referencedLockResult } from "../fixtures/results/referenced-result.ts";
import { standInBuild } from "../fixtures/results/stand-in-build.ts";
import { folderForTest, leftoversOf, startHarness, until } from "../support/run-harness.ts";

/** Writes the results into a new project's harness-results folder, and returns the project's path. */
function stored(results: Readonly<Record<string, Result>>): string {
  const cwd = folderForTest();
  for (const [name, result] of Object.entries(results)) {
    mkdirSync(join(cwd, "harness-results", name), { recursive: true });
    writeFileSync(join(cwd, "harness-results", name, "result.json"), JSON.stringify({ ...result, id: name }));
  }
  return cwd;
}

async function compare(cwd: string, ...args: string[]) {
  const { exitCode, stdout, stderr } = await startHarness(["compare", ...args, "--json"], cwd);
  const result: CompareResult | undefined = stdout === "" ? undefined : compareResultSchema.parse(JSON.parse(stdout));
  return { exitCode, stderr, result };
}

const twelve = (options: { seed: number; addedMs?: number; weather?: number }) =>
  noisyLockResult({ rounds: 12, ...options });

describe("harness compare on two stored results", () => {
  test("passes two runs of the same configuration, and writes an HTML report", async () => {
    const cwd = stored({ base: twelve({ seed: 1 }), head: twelve({ seed: 2 }) });
    const { exitCode, result } = await compare(cwd, "base", "harness-results/head/result.json", "--allow-inconclusive");
    expect(exitCode).toBe(0);
    expect(["unchanged", "inconclusive"]).toContain(result?.verdict);
    expect(result?.correctness).toEqual([]);
    const folder = join(cwd, "harness-results", result?.id ?? "");
    expect(readdirSync(folder).sort()).toEqual(["report.html", "result.json"]);
    expect(readFileSync(join(folder, "report.html"), "utf8")).toContain("harness-results/head/result.json");
  });

  test("shows a 3 ms slowdown, but fails on it only with --gate-unpaired", async () => {
    const cwd = stored({ base: twelve({ seed: 1 }), head: twelve({ seed: 2, addedMs: 3 }) });
    const shown = await compare(cwd, "base", "head");
    expect(shown).toMatchObject({ exitCode: 2, result: { verdict: "inconclusive", paired: false } });
    const p50 = shown.result?.metrics.find(({ metric }) => metric === "acquire.p50");
    expect(p50?.effect).toBeGreaterThan(3);
    expect(p50?.note).toContain("looks regressed, but the two runs were measured at different times");
    const gated = await compare(cwd, "base", "head", "--gate-unpaired");
    expect(gated).toMatchObject({ exitCode: 1, result: { verdict: "regressed" } });
    const wide = ["--threshold", "p50=900,p90=900,p99=900", "--threshold", "response.p50=900"];
    expect(await compare(cwd, "base", "head", "--gate-unpaired", "--allow-inconclusive", ...wide)).toMatchObject({
      exitCode: 0,
    });
  });

  test("corrects for machine speed with each run's PING timings, so a slower lock fails but a slower machine passes", async () => {
    const cwd = stored({
      base: referencedLockResult({ seed: 1 }),
      busy: referencedLockResult({ seed: 2, roundTripMs: 2.7 }),
      slower: referencedLockResult({ seed: 3, sleepMs: 2 }),
    });
    for (const name of ["base", "busy", "slower"]) await startHarness(["report", name, "--reporter", "html"], cwd);
    const page = (name: string) => `harness-results/${name}/report.html`;
    expect(await compare(cwd, page("base"), page("busy"))).toMatchObject({
      exitCode: 0,
      result: { verdict: "unchanged" },
    });
    expect(await compare(cwd, page("busy"), page("slower"))).toMatchObject({
      exitCode: 1,
      result: { verdict: "regressed" },
    });
  });

  test("gets reference PING timings from a real lock run, which does not count those PINGs as the lock's commands", async () => {
    const cwd = folderForTest();
    const load = ["--faults", "none", "--duration", "2s", "--rounds", "1", "--job-time", "5ms", "--no-control"];
    const { stdout } = await startHarness(["lock", ...load, "--json"], cwd);
    const [{ reference, redisUsage, jobs }] = JSON.parse(stdout).arms;
    expect(reference.besideAcquire.count).toBeGreaterThan(0);
    expect(reference.besideRelease.count).toBeGreaterThan(0);
    expect(redisUsage.commands).toBe(4 * jobs.executed);
  });

  test("accepts virtual-time runs with different seeds, and notes the difference", async () => {
    const cwd = folderForTest();
    for (const out of ["base", "head"])
      await startHarness(["lock", "--virtual", "--faults", "none", "--duration", "3s", "--out", out], cwd);
    const { exitCode, result } = await compare(cwd, "base/latest/report.html", "head/latest/report.html");
    expect(exitCode).toBe(0);
    expect(result?.leftOut).toEqual([expect.stringContaining("the seeds differ")]);
  });

  test("reads regression thresholds from the configuration file", async () => {
    const cwd = stored({ base: twelve({ seed: 1 }), head: twelve({ seed: 2, addedMs: 3 }) });
    const thresholds = { p50: 900, p90: 900, "acquire.p99": 900, "response.p99": "900" };
    writeFileSync(
      join(cwd, "harness.config.json"),
      JSON.stringify({ compare: { thresholds, gateUnpaired: true, allowInconclusive: true } }),
    );
    const { exitCode, result } = await compare(cwd, "base", "head");
    expect(exitCode).toBe(0);
    expect(result?.metrics.find(({ metric }) => metric === "acquire.p99")?.threshold).toBe(9);
  });

  test("fails on a new safety violation regardless of timings, and reports it", async () => {
    const broken = lockResult({ status: "failed", lockDuplicates: 2, findings: [overlapFinding()] });
    const cwd = stored({ base: lockResult(), head: broken });
    const { exitCode, result } = await compare(cwd, "base", "head", "--reporter", "markdown,junit,html");
    expect(exitCode).toBe(1);
    expect(result).toMatchObject({ verdict: "broke", findings: [{ check: "exclusion" }] });
    const folder = join(cwd, "harness-results", result?.id ?? "");
    expect(readFileSync(join(folder, "report.md"), "utf8")).toContain("**1) Two workers held the same lock");
    expect(readdirSync(folder)).toContain("junit.xml");
    // With base and head swapped, the violation is reported as vanished and the comparison passes.
    const mended = await compare(cwd, "head", "base", "--allow-inconclusive");
    expect(mended.exitCode).toBe(0);
    expect(mended.result?.correctness[0]).toMatchObject({ change: "vanished" });
  });

  test("rejects different configurations and names the difference, unless --force is given", async () => {
    const head = { ...lockResult(), config: { ...lockResult().config, workers: 8 } };
    const cwd = stored({ base: lockResult(), head, other: convergeResult() });
    const refused = await compare(cwd, "base", "head");
    expect(refused).toMatchObject({ exitCode: 64, result: undefined });
    expect(refused.stderr).toContain("workers: 4 vs. 8");
    expect(await compare(cwd, "base", "head", "--force", "--allow-inconclusive")).toMatchObject({
      exitCode: 0,
      result: { comparable: false },
    });
    const kinds = await compare(cwd, "base", "other", "--force");
    expect(kinds.exitCode).toBe(64);
    expect(kinds.stderr).toContain("A lock result cannot be compared with a converge result");
  });

  test("treats equivalent option values, such as 15s and 15000ms, as equal", async () => {
    const written = (config: Record<string, string | string[]>): Result => {
      const result = lockResult();
      return { ...result, config: { ...result.config, ...config } };
    };
    const cwd = stored({
      base: written({
        rate: "1200/min",
        ttl: "15s",
        jobTime: "constant(3s)",
        job: "webhook(a=1, b=2)",
        faults: ["none"],
      }),
      same: written({
        rate: "20/s",
        ttl: "15000ms",
        jobTime: "3000ms",
        job: "webhook(b=2,a=1)",
        faults: ["./none.yaml"],
      }),
      other: written({ rate: "1201", ttl: "15s", jobTime: "3s", job: "webhook(a=1,b=3)", faults: ["none"] }),
    });
    const same = await compare(cwd, "base", "same", "--allow-inconclusive");
    expect(same).toMatchObject({ exitCode: 0, result: { differences: [] } });
    const refused = await compare(cwd, "base", "other");
    expect(refused.exitCode).toBe(64);
    expect(refused.stderr).toContain("rate: 1200/min vs. 1201; job: webhook(a=1, b=2) vs. webhook(a=1,b=3). ");
  });

  test("treats an omitted option as equal to its explicit default", async () => {
    const { config, ...result } = convergeResult();
    const cwd = stored({
      base: { ...result, config },
      head: { ...result, config: { ...config, stepDeadline: "5000ms", ops: "60", symmetry: "yes" } },
    });
    expect(await compare(cwd, "base", "head")).toMatchObject({ exitCode: 0, result: { differences: [] } });
  });

  test.each([
    ["converge", convergeResult(), failedConvergeResult()],
    ["matrix", matrixResult(), { ...matrixResult(), cells: matrixResult().cells.map(broke) }],
  ] as const)("fails when the newer %s result has a new violation", async (_kind, base, head) => {
    const cwd = stored({ base, again: base, head });
    expect(await compare(cwd, "base", "again")).toMatchObject({ exitCode: 0 });
    const { exitCode, result } = await compare(cwd, "base", "head", "--force");
    expect(exitCode).toBe(1);
    expect(result?.verdict).toBe("broke");
  });

  test("compares the metrics of two harness bench results", async () => {
    const cwd = stored({ base: benchResult(), head: benchResult() });
    const { exitCode, result } = await compare(cwd, "base", "head", "--allow-inconclusive");
    expect(exitCode).toBe(0);
    expect(result?.metrics.length).toBeGreaterThan(0);
  });

  test("resolves 'latest' to the newest run, skipping comparison results", async () => {
    const cwd = stored({
      base: twelve({ seed: 1 }),
      "lock-20260101T000000Z-aaaaaa": lockResult({ seed: 1 }),
      "lock-20260201T000000Z-bbbbbb": twelve({ seed: 2 }),
    });
    expect((await compare(cwd, "base")).result?.head.label).toBe("lock-20260201T000000Z-bbbbbb");
    // The `latest` symlink now points to the previous comparison.
    expect((await compare(cwd, "base", "latest")).result?.head.label).toBe("lock-20260201T000000Z-bbbbbb");
  });

  test.each([
    [[], "harness compare needs BASE"],
    [["nowhere", "base"], "There is no result at"],
    [["base", "base", "--threshold", "p98=3"], "there is no such metric. Did you mean"],
    [["base", "base", "--threshold", "p99"], "use a value such as acquire.p99=15"],
    [["base", "base", "--pairs", "4"], "works only with --run or --calibrate"],
  ])("rejects the arguments %j with a usage error", async (args, message) => {
    const cwd = stored({ base: lockResult() });
    const { exitCode, stderr } = await compare(cwd, ...args);
    expect(stderr).toContain(message);
    expect(exitCode).toBe(64);
  });
});

describe("harness compare running two builds alternately", () => {
  const calls = (cwd: string) => readFileSync(join(cwd, "calls.txt"), "utf8").trim().split("\n");
  const builds = (head: Parameters<typeof standInBuild>[2] = {}) => {
    const cwd = folderForTest();
    standInBuild(cwd, "base");
    standInBuild(cwd, "head", head);
    return cwd;
  };

  test("runs them in ABBA order with shared seeds, and reports equal speed as unchanged", async () => {
    const cwd = builds();
    const common = ["--common", "lock --rate 600", "--round", "1s", "--seed", "100"];
    const { exitCode, result } = await compare(cwd, "--run", "base", "head", "--pairs", "10", ...common);
    expect(exitCode).toBe(0);
    expect(result).toMatchObject({ verdict: "unchanged", paired: true, rounds: { base: 9 }, confirmed: null });
    const made = calls(cwd);
    expect(made.map((call) => call.split(" ")[0])).toEqual(
      Array.from({ length: 10 }, (_, pair) => (pair % 2 === 0 ? ["base", "head"] : ["head", "base"])).flat(),
    );
    expect(made[0]).toContain("lock --rate 600 --no-control --rounds 1 --duration 1s --seed 100 --json");
    expect(made.map((call) => Number(/--seed (\d+)/.exec(call)?.[1]))).toEqual(
      Array.from({ length: 20 }, (_, index) => 100 + Math.floor(index / 2)),
    );
    const stored_ = JSON.parse(readFileSync(join(cwd, "harness-results", result?.id ?? "", "plan.json"), "utf8"));
    expect(stored_).toMatchObject({ kind: "compare", pairs: 10, seed: 100 });
  });

  test("fails on a 3 ms slowdown that a second batch of runs confirms", async () => {
    const cwd = builds({ addedMs: 3 });
    const { exitCode, result } = await compare(cwd, "--run", "base", "head", "--pairs", "10");
    expect(exitCode).toBe(1);
    expect(result).toMatchObject({ verdict: "regressed", status: "failed", confirmed: true });
    expect(calls(cwd)).toHaveLength(40);
  });

  test("reports a 3 ms slowdown as inconclusive if a second batch of runs lacks it", async () => {
    const cwd = builds({ addedMs: 3, onlyFirst: 10 });
    const { exitCode, result } = await compare(cwd, "--run", "base", "head", "--pairs", "10");
    expect(exitCode).toBe(2);
    expect(result).toMatchObject({ verdict: "inconclusive", status: "unknown", confirmed: false });
  });

  test("says how many pairs of runs are required when --pairs is too low", async () => {
    const { exitCode, result } = await compare(builds({ addedMs: 0.5 }), "--run", "base", "head", "--pairs", "4");
    expect(exitCode).toBe(2);
    expect(result?.statusReason).toContain("requires 9");
  });

  test("measures one build's noise with --calibrate, and recommends thresholds", async () => {
    const cwd = builds();
    const { exitCode, result } = await compare(
      cwd,
      "--calibrate",
      "base",
      "--common",
      "lock --rate 600",
      "--pairs",
      "10",
    );
    expect(exitCode).toBe(0);
    const p50 = result?.calibration?.find(({ metric }) => metric === "acquire.p50");
    // The stub build returns identical timings for both runs of a pair, so the noise is zero.
    expect(p50).toMatchObject({ noise: 0, threshold: 0.05 });
    const { stdout } = await startHarness(["report"], cwd);
    expect(stdout).toMatch(/default\s+thresholds\s+are\s+sufficient/);
  });

  test.each([
    [["--run", "base", "head --refuse"], "There is no option --refuse."],
    [["--run", "base"], "--run needs two arguments"],
    [["--run", "base lock", "head converge"], "A lock run cannot be compared with a converge run."],
    [["--run", "base", "head", "--gate-unpaired"], "applies only to two stored results"],
  ])("rejects the arguments %j with a usage error", async (args, message) => {
    const { exitCode, stderr } = await compare(builds(), ...args);
    expect(stderr).toContain(message);
    expect(exitCode).toBe(64);
  });

  test.each([
    ["base", "head --wait", 0],
    ["base", "head --wait-after 3", 2],
  ])("stores a readable comparison of the completed pairs after Ctrl-C (%s, %s)", async (base, head, complete) => {
    const cwd = builds();
    const child = startHarness(["compare", "--run", base, head, "--json"], cwd);
    await until(() => existsSync(join(cwd, "waits")));
    child.kill("SIGINT");
    const { exitCode, stdout } = await child;
    expect(exitCode).toBe(130);
    const result = compareResultSchema.parse(JSON.parse(stdout));
    expect(result).toMatchObject({ status: "interrupted", verdict: "inconclusive" });
    expect(result.statusReason).toContain(`Interrupted after ${complete} of 12 pairs (interrupted by SIGINT).`);
    expect(leftoversOf(`compare-${child.pid}-`)).toEqual([]);
    const report = await startHarness(["report"], cwd);
    expect(report.stdout).toContain(`after ${complete} of 12 pairs`);
    expect(report.stdout.includes("INTERRUPTED  Nothing was compared.")).toBe(complete === 0);
    expect(report.exitCode).toBe(0);
    // A comparison has no event history for `harness check` to judge.
    const check = await startHarness(["check"], cwd);
    expect(check.stderr).toContain("is a run of kind compare, which has no history to check");
    expect(check.exitCode).toBe(64);
  });

  test("compares the completed pairs and reports the error if a build fails midway", async () => {
    const cwd = builds();
    const { exitCode, stderr, result } = await compare(cwd, "--run", "base", "head --fail-after 3");
    expect(exitCode).toBe(69);
    expect(stderr).toContain("no Redis");
    expect(result).toMatchObject({ status: "interrupted", rounds: { base: 1 } });
    expect(result?.statusReason).toContain("Interrupted after 2 of 12 pairs (head --fail-after 3: no Redis).");
  });
});

test.each([
  [["--lok set-nx", "--lock set-nx"], /^--lok set-nx: There is no option --lok/],
  [["--lock set-nx", "--lock nosuch"], /^--lock nosuch: there is no such lock/],
  [["converge --regions 1", "converge"], /^converge --regions 1: (?!--regions)/],
])(
  "harness compare --run rejects invalid arguments for either build before it runs anything: %j",
  async (sides, message) => {
    const cwd = folderForTest();
    const { exitCode, stdout, stderr } = await startHarness(["compare", "--run", ...sides], cwd);
    expect({ exitCode, stdout }).toEqual({ exitCode: 64, stdout: "" });
    expect(stderr).toMatch(message);
    expect(existsSync(join(cwd, "harness-results"))).toBe(false);
  },
);

test("harness compare --dry-run prints a random seed and runs nothing", async () => {
  const cwd = folderForTest();
  const plan = async () => {
    const { stdout } = await startHarness(
      ["compare", "--run", "--pairs", "3", "--dry-run", "--ttl 1s", "--ttl 2s"],
      cwd,
    );
    return JSON.parse(stdout) as { seed: number; pairs: number; warmupPairs: number };
  };
  const [first, second] = await Promise.all([plan(), plan()]);
  expect(first).toMatchObject({ pairs: 3, warmupPairs: 1 });
  expect(first.seed).not.toBe(second.seed);
  expect(existsSync(join(cwd, "harness-results"))).toBe(false);
});

test("harness compare --run on two real locks reports the fenced lock's extra commands as a regression", async () => {
  const cwd = folderForTest();
  const common = "lock --rate 6000 --faults none --job-time constant(1ms) --workers 1";
  const pairs = ["--pairs", "2", "--round", "300ms"];
  const { exitCode, result, stderr } = await compare(
    cwd,
    "--run",
    "--lock set-nx",
    "--lock set-nx-fenced",
    "--common",
    common,
    ...pairs,
  );
  expect(stderr).not.toContain("internal");
  expect(result).toMatchObject({ of: "lock", paired: true, correctness: [], rounds: { base: 1 } });
  // A fencing token costs extra commands. One pair of runs is enough to compare command counts, but not latency.
  const regressed = result?.metrics.filter(({ verdict }) => verdict === "regressed").map(({ metric }) => metric);
  expect([exitCode, regressed]).toEqual([1, ["commands"]]);
  expect(result?.metrics.find(({ metric }) => metric === "acquire.p50")?.note).toBe("not enough rounds");
  expect(result?.differences.map(({ what }) => what)).toContain("lock");
  const folder = join(cwd, "harness-results", result?.id ?? "");
  expect(readdirSync(join(folder, "rounds")).sort()).toEqual(["01-base", "01-head", "02-base", "02-head"]);
});

function broke<Cell extends { verdict: string }>(cell: Cell): Cell {
  return cell.verdict === "held" ? { ...cell, verdict: "broke" } : cell;
}
