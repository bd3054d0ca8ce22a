// @module-tag gate

import { describe, expect, it } from "vitest";
import type { ComparedMetric, CompareResult } from "../../harness/results/compare-schema.ts";
import type { ConvergeResult } from "../../harness/results/converge-schema.ts";
import { summariseLatencies } from "../../harness/statistics/histogram.ts";
import { compareResults, explainWhyNotComparable } from "../../reports/compare/compare.ts";
import {
  confirmComparison,
  regressionNeedsConfirmation,
  suggestThresholdsFromNoise,
} from "../../reports/compare/verdict.ts";
import { compareHeadline, thresholdFlags } from "../../reports/summary/compare.ts";
import {
  brokenComparison,
  compared,
  compareMeta,
  noisyLockResult,
  regressedComparison,
  storedComparison,
  unchangedComparison,
} from "../fixtures/results/compare-result.ts";
import { reported } from "../fixtures/results/context.ts";
import { convergeResult, failedConvergeResult, zooResult } from "../fixtures/results/converge-result.ts";
import { lockResult, overlapFinding } from "../fixtures/results/lock-result.ts";
import { matrixResult } from "../fixtures/results/matrix-result.ts";

const metric = (result: CompareResult, name: string): ComparedMetric => {
  const found = result.metrics.find((one) => one.metric === name);
  if (found === undefined)
    throw new Error(`no metric ${name} among ${result.metrics.map((one) => one.metric).join(", ")}`);
  return found;
};

describe("comparing runs whose rounds were interleaved in pairs", () => {
  it("comparing two runs of the same configuration reports no change", () => {
    const result = unchangedComparison();
    expect(result.verdict).toBe("unchanged");
    expect(result.status).toBe("passed");
    expect(metric(result, "acquire.p50")).toMatchObject({ gated: true, verdict: "unchanged" });
  });

  it("a comparison reports 3 ms of added latency as a regression, with its size and interval", () => {
    const result = regressedComparison();
    expect(result).toMatchObject({ verdict: "regressed", status: "failed" });
    const p50 = metric(result, "acquire.p50");
    expect(p50).toMatchObject({ verdict: "regressed", better: "lower" });
    expect(p50.effect).toBeGreaterThan(4);
    expect(p50.lo).toBeLessThan(p50.effect ?? 0);
    expect(p50.hi).toBeGreaterThan(p50.effect ?? 0);
    expect(p50.pAdjusted).toBeLessThan(0.05);
  });

  it("a comparison reports a faster head run as an improvement", () => {
    const result = compared(
      noisyLockResult({ seed: 1, rounds: 11 }),
      noisyLockResult({ seed: 2, rounds: 11, change: -0.4 }),
    );
    expect(result).toMatchObject({ verdict: "improved", status: "passed" });
  });

  it("a comparison with too few rounds is inconclusive, and says how many are required", () => {
    const result = compared(
      noisyLockResult({ seed: 1, rounds: 4 }),
      noisyLockResult({ seed: 2, rounds: 4, addedMs: 0.5 }),
    );
    expect(result).toMatchObject({ verdict: "inconclusive", status: "unknown", rounds: { base: 4, needed: 9 } });
    expect(result.statusReason).toContain("requires 9");
    expect(metric(result, "acquire.p50").note).toBe("not enough rounds");
  });

  it("a comparison excludes the warm-up rounds", () => {
    const options = { warmupRounds: 1 };
    const result = compared(
      noisyLockResult({ seed: 1, rounds: 12 }),
      noisyLockResult({ seed: 2, rounds: 12 }),
      options,
    );
    expect(result.rounds.base).toBe(11);
  });

  it("a latency change below the absolute minimum is never a regression, however significant it is", () => {
    const fast = (change: number) => {
      const result = noisyLockResult({ seed: 3, rounds: 12, noise: 0.001, change: -0.9 });
      const [arm] = result.arms.filter(({ role }) => role === "lock");
      // The latency is 60 µs, so a 20% increase is only 12 µs.
      for (const round of arm?.rounds ?? [])
        round.acquireOutsideFaults.p50Ms = 0.06 * (1 + change) + round.round * 1e-5;
      return result;
    };
    const p50 = metric(compared(fast(0), fast(0.2)), "acquire.p50");
    expect(p50.pAdjusted).toBeLessThan(0.05);
    expect(p50.threshold).toBeGreaterThan(0.8);
    expect(p50.verdict).toBe("unchanged");
  });

  it("p99.9, the maximum and percentiles with too few samples cannot fail a comparison", () => {
    const gated = unchangedComparison()
      .metrics.filter((one) => one.gated)
      .map((one) => one.metric);
    expect(new Set(gated)).toEqual(
      new Set([
        "acquire.p50",
        "acquire.p90",
        "acquire.p99",
        "response.p50",
        "response.p90",
        "response.p99",
        "achieved",
        "duplicates",
        "lost",
      ]),
    );
    const few = compared(
      noisyLockResult({ seed: 1, rounds: 11, samples: 300 }),
      noisyLockResult({ seed: 2, rounds: 11, samples: 300 }),
    );
    expect(metric(few, "acquire.p99").gated).toBe(false);
    expect(metric(few, "acquire.p90").gated).toBe(true);
  });

  it("a comparison accepts custom thresholds for one metric or for a percentile", () => {
    const [base, head] = [
      noisyLockResult({ seed: 1, rounds: 11 }),
      noisyLockResult({ seed: 2, rounds: 11, change: 0.3 }),
    ];
    expect(metric(compared(base, head), "acquire.p90").verdict).toBe("regressed");
    const loose = compared(base, head, { thresholds: { p90: 1, "acquire.p50": 2 } });
    expect(metric(loose, "acquire.p90").verdict).toBe("unchanged");
    expect(metric(loose, "acquire.p50").verdict).toBe("unchanged");
    expect(metric(loose, "response.p50").threshold).toBe(0.05);
  });

  it("a comparison of noisy runs passes only with --allow-inconclusive", () => {
    const loud = (seed: number) => noisyLockResult({ seed, rounds: 11, noise: 0.5 });
    expect(compared(loud(1), loud(2))).toMatchObject({ verdict: "inconclusive", status: "unknown" });
    expect(compared(loud(1), loud(2), { allowInconclusive: true })).toMatchObject({
      verdict: "inconclusive",
      status: "passed",
    });
  });
});

describe("comparing runs with only 20 requests per round", () => {
  const short = (options: Partial<Parameters<typeof noisyLockResult>[0]> = {}) =>
    noisyLockResult({ seed: 1, rounds: 8, samples: 20, noise: 0.005, ...options });
  /** Returns a result in which only the slowest 10% of requests are slower, by `factor`. */
  const slowTail = (factor: number, rounds = 8) => {
    const result = short({ seed: 2, rounds });
    for (const { acquireOutsideFaults: acquire } of result.arms.find(({ role }) => role === "lock")?.rounds ?? []) {
      for (const key of ["p90Ms", "p99Ms", "p999Ms", "maxMs"] as const) acquire[key] = (acquire[key] ?? 0) * factor;
    }
    return result;
  };

  it("rounds of 20 requests are enough for a comparison to detect a lock that became 60 ms slower", () => {
    const result = compared(short(), short({ seed: 2, addedMs: 60 }), { warmupRounds: 1 });
    expect(result).toMatchObject({ verdict: "regressed", status: "failed" });
    expect(compareHeadline(result)).toContain("acquire p50 rose from 0.589 ms to 60.6 ms");
  });

  it("a comparison of short rounds passes on the tested metrics, and lists how many samples the others need", () => {
    const result = compared(short(), short({ seed: 2 }));
    expect(result).toMatchObject({ verdict: "unchanged", status: "passed" });
    const shown = reported("terminal", result, { width: 1000 }).replace(/\s+/g, " ");
    expect(shown).toContain("Also the same: share of jobs done, response time.");
    expect(result.statusReason).toContain("Tested: share of jobs done, acquire p50 and response p50.");
    expect(shown).toContain("Too few samples for acquire p90/p99 and response p90/p99 (20 per round, 500 needed)");
    expect(shown).not.toContain("every metric");
  });

  it("a comparison fails for a tail latency far beyond the threshold, even with too few requests to detect a small change", () => {
    const result = compared(short(), slowTail(2.4));
    expect(result).toMatchObject({ verdict: "regressed", status: "failed" });
    expect(metric(result, "acquire.p90")).toMatchObject({ gated: true, note: "far beyond the threshold" });
    expect(regressionNeedsConfirmation(result)).toBe(true);
    expect(compared(short(), slowTail(2.4), { paired: false }).status).toBe("unknown");
  });

  it("a doubled tail latency makes the comparison inconclusive, and the terminal, Markdown, HTML and JUnit reports show it", () => {
    const result = compared(short(), slowTail(2));
    expect(result).toMatchObject({ verdict: "inconclusive", status: "unknown" });
    expect(compareHeadline(result)).toMatch(/acquire p90 may be worse, but the runs are too noisy/);
    expect(metric(result, "acquire.p90")).toMatchObject({
      gated: false,
      looksWorse: true,
      note: "not tested: 20 samples per round, 50 needed",
    });
    for (const reporter of ["terminal", "markdown", "html", "junit"])
      expect(reported(reporter, result), reporter).toMatch(/acquire p90/i);
    expect(reported("github", result)).toMatch(/^::warning /);
    // A faster tail does not make the verdict inconclusive.
    expect(compared(slowTail(10), short()).verdict).toBe("unchanged");
  });

  it("a comparison fails for a drastic slowdown, even with few rounds", () => {
    const result = compared(short({ rounds: 3 }), short({ rounds: 3, seed: 2, addedMs: 60 }));
    expect(result).toMatchObject({ verdict: "regressed", status: "failed" });
    expect(compareHeadline(result)).toContain("acquire p50 rose from 0.594 ms to 60.6 ms");
    expect(regressionNeedsConfirmation(result)).toBe(true);
  });

  it("a comparison uses the median sample count per round, so one small round excludes no metric", () => {
    const uneven = short();
    const [first] = uneven.arms.find(({ role }) => role === "lock")?.rounds ?? [];
    if (first !== undefined) first.acquire.count = 3;
    expect(metric(compared(uneven, uneven), "acquire.p50").gated).toBe(true);
  });
});

it("a round without completed jobs still counts in a comparison", () => {
  const idle = noisyLockResult({ seed: 1, rounds: 11 });
  for (const { jobs } of idle.arms.find(({ role }) => role === "lock")?.rounds ?? []) jobs.executed = 0;
  expect(metric(compared(idle, idle), "achieved")).toMatchObject({ effect: 0, verdict: "unchanged" });
  expect(metric(compared(noisyLockResult({ seed: 1, rounds: 11 }), idle), "achieved").verdict).toBe("regressed");
});
describe("comparing stored results", () => {
  it("a comparison of stored results is inconclusive about a slowdown without --gate-unpaired", () => {
    const result = storedComparison();
    expect(result).toMatchObject({ verdict: "inconclusive", status: "passed", paired: false });
    expect(metric(result, "acquire.p50").note).toContain("regressed");
    const gating = compared(
      noisyLockResult({ seed: 1, rounds: 12 }),
      noisyLockResult({ seed: 2, rounds: 12, addedMs: 3 }),
      {
        paired: false,
        gateUnpaired: true,
      },
    );
    expect(gating).toMatchObject({ verdict: "regressed", status: "failed" });
  });

  it("harness compare rejects results from different shards of a search", () => {
    const whole = convergeResult();
    const shard = (part: string) => ({ ...whole, config: { ...whole.config, shard: part } });
    const refused = (base: ConvergeResult, head: ConvergeResult) =>
      explainWhyNotComparable(compared(base, head, { paired: false }).differences);
    expect(refused(shard("1/3"), whole)).toContain("shard: 1/3 vs. none");
    expect(refused(shard("1/3"), shard("2/3"))).toContain("shard: 1/3 vs. 2/3");
    expect(refused(shard("1/3"), shard("1/3"))).toBeUndefined();
  });

  it("harness compare rejects incomparable results, and names their difference", () => {
    const head = { ...lockResult(), seed: 8, config: { ...lockResult().config, workers: 8, lock: ["other"] } };
    const result = compared(lockResult(), head, { paired: false });
    expect(result.comparable).toBe(false);
    const message = explainWhyNotComparable(result.differences);
    expect(message).not.toContain("seed");
    expect(message).toContain("workers: 4 vs. 8");
    expect(message).not.toContain("lock:");
    expect(
      explainWhyNotComparable(compared(lockResult(), lockResult(), { paired: false }).differences),
    ).toBeUndefined();
  });

  it.each([
    ["Node", { environment: { ...lockResult().environment, node: "22.1.0" } }],
    ["Redis", { environment: { ...lockResult().environment, redis: { version: "6.2.1", source: "", how: "" } } }],
    ["faults", { plan: { ...lockResult().plan, faultsText: "none" } }],
    ["topology", { topology: "redlock" }],
  ])("harness compare rejects results that differ in %s", (what, change) => {
    expect(
      explainWhyNotComparable(compared(lockResult(), { ...lockResult(), ...change }, { paired: false }).differences),
    ).toContain(what);
  });

  it("results from different machines are compared with a warning", () => {
    const head = { ...lockResult(), environment: { ...lockResult().environment, cpu: "Another CPU" } };
    const result = compared(lockResult(), head, { paired: false });
    expect(result.comparable).toBe(true);
    expect(result.warnings[0]).toContain("The machines differ");
  });

  it("compareResults throws for results of two different commands", () => {
    expect(() => compareResults(lockResult(), matrixResult(), { paired: false }, compareMeta)).toThrow(TypeError);
  });
});

describe("comparing correctness", () => {
  it("a comparison fails outright on a violation that the base did not have, whatever the metrics say", () => {
    const result = brokenComparison();
    expect(result).toMatchObject({ verdict: "broke", status: "failed" });
    expect(result.correctness.filter(({ fails }) => fails).map(({ what }) => what)).toEqual([
      "Two workers held the same lock, because a lease had ended",
      "Jobs ran more than once",
    ]);
    expect(result.findings).toHaveLength(1);
  });

  it("a comparison reports fixed failures, and does not fail for those in both runs", () => {
    const broken = lockResult({ status: "failed", findings: [overlapFinding()] });
    expect(compared(broken, lockResult(), { paired: false }).correctness).toMatchObject([
      { change: "vanished", fails: false },
    ]);
    const both = compared(broken, broken, { paired: false, allowInconclusive: true });
    expect(both.correctness).toMatchObject([{ change: "remained", fails: false }]);
    expect(both.status).toBe("passed");
  });

  it("a comparison fails on a newly lost job, even if it was lost in the no-lock baseline", () => {
    const head = lockResult();
    const [control] = head.arms;
    if (control !== undefined) control.jobs.lost = 2;
    expect(compared(lockResult(), head, { paired: false }).correctness).toMatchObject([
      { what: "Jobs were lost", head: "2", fails: true },
    ]);
  });

  it("a comparison pairs differently named locks if each run has only one", () => {
    const other = lockResult({ locks: ["my-lock"], status: "failed", findings: [overlapFinding("my-lock")] });
    const result = compared(lockResult({ status: "failed", findings: [overlapFinding()] }), other, { paired: false });
    expect(result.correctness).toMatchObject([{ change: "remained" }]);
    expect(result.metrics[0]?.name).toMatch(/^set-nx → my-lock: /);
  });

  it("a comparison describes a CRDT's new failure, and treats failures of the same check in both runs as the same failure", () => {
    const found = (check: string, kind: string) => ({
      check,
      class: kind,
      arm: "row-lww",
      count: 12,
      evidence: [],
      message: `${check} in 12 schedules of row-lww.`,
    });
    const result = (findings: ConvergeResult["findings"]) => ({ ...failedConvergeResult(), config: {}, findings });
    const base = result([found("CAUSALITY", "fuzz")]);
    const head = result([found("CAUSALITY", "an older write shows"), found("LOST-UPDATE", "an update was lost")]);
    const comparison = compared(base, head, { paired: false });
    expect(comparison.findings.map(({ check }) => check)).toEqual(["LOST-UPDATE"]);
    const shown = reported("terminal", { ...comparison, status: "failed", defects: undefined });
    expect(shown).toContain("row-lww: An update was lost (12 times)");
  });

  it("a comparison fails on a new divergence, and on a deliberately broken CRDT that is no longer detected", () => {
    const sameName = (result: ReturnType<typeof failedConvergeResult>) => ({ ...result, config: {} });
    const base = sameName(
      convergeResult(failedConvergeResult().crdts.map((crdt) => ({ ...crdt, failed: {}, failures: [] }))),
    );
    expect(compared(base, sameName(failedConvergeResult()), { paired: false }).verdict).toBe("broke");
    const zoo = sameName(zooResult());
    const blind = {
      ...zoo,
      crdts: zoo.crdts.map((crdt) => ({
        ...crdt,
        mutant: crdt.mutant && { ...crdt.mutant, killed: false, oracle: null },
      })),
    } as typeof zoo;
    const result = compared(zoo, blind, { paired: false });
    expect(result.correctness.filter(({ fails }) => fails)).toHaveLength(3);
  });

  it("a comparison warns if a lock scenario failed in the base run but is missing from the head run, and does not report it as fixed", () => {
    const base = matrixResult();
    const broken = base.cells.find(({ verdict }) => verdict === "broke");
    const result = compared(base, { ...base, cells: base.cells.filter((cell) => cell !== broken) }, { paired: false });
    expect(
      result.correctness.filter(({ group, what }) => group === broken?.lock && what.startsWith(broken.scenario)),
    ).toEqual([]);
    expect(result.warnings).toContainEqual(
      `The head run did not include 1 matrix cell that failed in the base run: ${broken?.lock} in ${broken?.scenario}.`,
    );
  });

  it("a comparison of two matrices compares the verdict of each lock in each scenario", () => {
    const head = matrixResult();
    const changed = head.cells.map((cell) =>
      cell.lock === "set-nx" && cell.scenario === "article" ? { ...cell, verdict: "broke" as const } : cell,
    );
    const result = compared(matrixResult(), { ...head, cells: changed }, { paired: false });
    expect(result.correctness.filter(({ fails }) => fails)).toMatchObject([
      { group: "set-nx", base: "held", head: "broke" },
    ]);
    const back = compared({ ...head, cells: changed }, matrixResult(), { paired: false });
    expect(back).toMatchObject({ status: "passed" });
    expect(back.correctness.filter(({ change }) => change === "vanished")).toMatchObject([
      { group: "set-nx", head: "held" },
    ]);
  });

  it("a comparison fails if a deliberately broken lock is no longer detected", () => {
    const head = matrixResult();
    const blind = head.cells.map((cell) =>
      cell.lock.startsWith("broken/") ? { ...cell, verdict: "held" as const } : cell,
    );
    const result = compared(matrixResult(), { ...head, cells: blind }, { paired: false });
    expect(result.correctness.filter(({ fails }) => fails).map(({ group }) => group)).toEqual([
      "broken/release-any",
      "broken/release-any",
    ]);
  });
});

describe("the second batch of rounds that a comparison runs to confirm a regression", () => {
  it("a second batch of comparison rounds confirms or withdraws a performance regression", () => {
    const first = regressedComparison();
    expect(regressionNeedsConfirmation(first)).toBe(true);
    expect(confirmComparison(first, regressedComparison(), { paired: true })).toMatchObject({
      verdict: "regressed",
      status: "failed",
      confirmed: true,
    });
    const back = confirmComparison(first, unchangedComparison(), { paired: true });
    expect(back).toMatchObject({ verdict: "inconclusive", status: "unknown", confirmed: false });
    expect(metric(back, "acquire.p50").note).toContain("a second measurement did not confirm");
  });

  it("a second batch of comparison rounds never withdraws a correctness failure", () => {
    expect(regressionNeedsConfirmation(brokenComparison())).toBe(false);
    expect(confirmComparison(unchangedComparison(), brokenComparison(), { paired: true }).verdict).toBe("broke");
  });
});

describe("calibrating comparison thresholds", () => {
  it("compare --calibrate measures the machine's noise, and suggests thresholds above it", () => {
    const loud = (seed: number) => noisyLockResult({ seed, rounds: 12, noise: 0.2 });
    for (const { metric: name, noise, threshold } of suggestThresholdsFromNoise(compared(loud(1), loud(2)))) {
      expect(threshold).toBeGreaterThanOrEqual(name.endsWith("p50") || name === "achieved" ? 0.05 : 0.1);
      expect(threshold).toBeGreaterThanOrEqual(noise);
    }
    const quiet = suggestThresholdsFromNoise(unchangedComparison()).find(({ metric: name }) => name === "acquire.p90");
    expect(quiet?.threshold).toBe(0.1);
  });
});

describe("the report of a threshold calibration", () => {
  const calibrated = (noise: number): CompareResult => {
    const result = compared(
      noisyLockResult({ seed: 1, rounds: 11, noise }),
      noisyLockResult({ seed: 2, rounds: 11, noise }),
    );
    return { ...result, calibration: suggestThresholdsFromNoise(result) };
  };

  it("compare --calibrate on a quiet machine says that the default thresholds are sufficient", () => {
    expect(compareHeadline(calibrated(0.001))).toMatch(/^Noise reaches ±.* the default thresholds are sufficient\.$/);
    expect(thresholdFlags(calibrated(0.001))).toEqual([]);
  });

  it("compare --calibrate on a noisy machine suggests --threshold flags in the terminal, Markdown and HTML", () => {
    const result = calibrated(0.3);
    expect(thresholdFlags(result)).toContainEqual(expect.stringMatching(/^--threshold acquire\.p50=\d+$/));
    for (const reporter of ["terminal", "markdown", "html"])
      expect(reported(reporter, result), reporter).toContain("--threshold acquire.p50=");
  });
});

describe("comparing two stored runs", () => {
  const run = (options: Partial<Parameters<typeof noisyLockResult>[0]>) =>
    noisyLockResult({ seed: 1, rounds: 3, noise: 0, ...options });
  const simulated = (options = {}) => ({ ...run(options), simulated: true });
  const sending = (...perJob: number[]) => {
    const result = run({});
    for (const [index, round] of result.arms.at(-1)!.rounds.entries())
      round.redisUsage = { commands: perJob[index]! * round.jobs.executed };
    return result;
  };
  const stored = { paired: false };

  it("a slowdown between two stored virtual-time runs fails the comparison without a confirmation run", () => {
    const result = compared(simulated(), simulated({ change: 0.5 }), stored);
    expect(result).toMatchObject({ verdict: "regressed", status: "failed", simulated: true });
    expect(regressionNeedsConfirmation(result)).toBe(false);
    expect(compared(simulated(), simulated(), stored).verdict).toBe("unchanged");
  });

  it("other draws of the same jitter are no slowdown in virtual time", () => {
    // The slowest tenth of the calls is spread widely, so two calls more in it move the p90 by a third.
    const withSlowCalls = (slow: number) => {
      const result = simulated();
      const lock = result.arms.at(-1)!;
      const callsNs = Array.from({ length: 100 }, (_, at) => (at < slow ? 1.15 ** (slow - at) : 1) * 1e6);
      for (const round of lock.rounds) round.release = summariseLatencies(callsNs);
      lock.release = summariseLatencies(lock.rounds.flatMap(() => callsNs));
      return result;
    };
    const verdicts = [13, 25].map((slow) => {
      const { metrics } = compared(withSlowCalls(11), withSlowCalls(slow), stored);
      return metrics.find(({ metric }) => metric === "release.p90")?.verdict;
    });
    expect(verdicts).toEqual(["unchanged", "regressed"]);
  });

  it("two runs from before and after the default of --queue-on changed can be compared, but a slowdown between them does not fail", () => {
    const queueOn = (place: string, result: ReturnType<typeof run>) => ({
      ...result,
      config: { ...result.config, queueOn: place },
    });
    const [base, head] = [queueOn("own", simulated()), queueOn("lock", simulated({ change: 0.5 }))];
    expect(compared(base, head, stored)).toMatchObject({ comparable: true, status: "unknown" });
    expect(compared({ ...base, replay: `${base.replay} --queue-on own` }, head, stored).comparable).toBe(false);
  });

  it("a comparison of stored real-time runs is unclear, says that it blocks the job, and claims no 95% CI", () => {
    const result = compared(run({}), run({ change: 0.5 }), stored);
    expect(result.status).toBe("unknown");
    expect(reported("terminal", result, { width: 200 })).toContain("This blocks the CI job (exit code 2).");
    expect(reported("markdown", result)).not.toContain("(95% CI)");
  });

  it("a comparison fails for more Redis commands per job, unless the base's count varies between rounds", () => {
    const more = compared(sending(4, 4, 4), sending(5, 5, 5), stored);
    expect(more.status).toBe("failed");
    expect(metric(more, "commands")).toMatchObject({ base: 4, head: 5, verdict: "regressed" });
    expect(compared(sending(4, 4, 4), sending(5, 9, 7), stored).status).toBe("failed");
    expect(compared(sending(4, 6, 4), sending(7, 9, 7), stored).status).toBe("unknown");
  });
});
