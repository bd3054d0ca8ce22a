import { describe, expect, it } from "vitest";
import type { LockResult, TrialResult } from "../../../harness/results/lock-schema.ts";
import {
  describeFailureTrials,
  describeLockAdvice,
  lockReportFootnotes,
  lockRunHeadline,
} from "../../../reports/summary/lock.ts";
import { verdictWordingOf } from "../../../reports/summary/verdict.ts";
import { lockResult, shortLeaseTrial as trial } from "../../fixtures/results/lock-result.ts";

describe("a lock report's headline", () => {
  it("the headline names a lock whose successful acquires under load do not match Redis's write counters", () => {
    const audit = { grants: 100, writesPerGrant: 2, missingWrites: 20, leftoverKeys: 0 };
    const result = { ...lockResult(), status: "unknown", fullLoad: [{ arm: "mine", jobsPerSecond: 1, audit }] };
    expect(lockRunHeadline(result)).toBe("No verdict: under load, Redis's counters did not match the calls of mine.");
  });

  it("the headline of a passing lock run says that there were no duplicates", () => {
    expect(lockRunHeadline(lockResult())).toMatch(
      /^No duplicates with set-nx plus the "already done\?" check\. All 3 checks passed\.$/,
    );
  });

  it("the headline of a --preset incident run says how many times one job ran without a lock", () => {
    const incident = { ...lockResult(), config: { ...lockResult().config, preset: "incident" } };
    expect(lockRunHeadline(incident)).toContain("Without a lock, one job ran 3 times, and ");
  });
});

describe("the headline of a failure", () => {
  const finding = (count: number) => ({
    check: "duplicates",
    class: "concurrent",
    arm: "set-nx",
    count,
    message: "j1 ran twice.",
    evidence: [],
  });
  const failed = (count: number) => {
    const result = lockResult();
    const arms = result.arms.map((arm) =>
      arm.name === "set-nx" ? { ...arm, jobs: { ...arm.jobs, duplicated: 2 } } : arm,
    );
    const other = { ...arms.find(({ name }) => name === "set-nx")!, name: "redlock" };
    return { ...result, status: "failed" as const, arms: [...arms, other], findings: [finding(count)] };
  };

  it("a failed lock run's headline says 'N of M jobs' only if no duplicate came from a separate failure scenario", () => {
    expect(verdictWordingOf(failed(2)).headline).toMatch(/ \(2 of \d+ jobs\)\.$/);
    // One of the three duplicates came from a separate failure scenario.
    expect(verdictWordingOf(failed(3)).headline).toMatch(/ \(3 times\)\.$/);
  });
});

describe("a lock report's notes on failure scenarios", () => {
  const tried = (change: Partial<TrialResult> = {}) => {
    const result = lockResult();
    return { ...result, plan: { ...result.plan, ttlMs: 15_000 }, trials: [{ ...trial, ...change }] };
  };

  it("a lock report says that a duplicate caused deliberately by a failure scenario is excluded from the counts", () => {
    expect(describeFailureTrials(tried())[0]).toContain(
      "as this trial intends. As a result, 1 job ran twice, which the duplicate counts exclude",
    );
  });

  it("a lock report says so if its virtual-time search ran no schedule, instead of claiming that nothing was found", () => {
    const explored = [{ arm: "set-nx", schedules: 0, mistakes: [], command: "npx harness explore" }];
    expect(describeFailureTrials({ ...lockResult(), explored })).toEqual([
      "Virtual time, set-nx: no schedule ran within the time limit. To search longer: npx harness explore",
    ]);
  });

  it("a lock report calls a simulated defect reproduced if it occurred anywhere in the run on real processes", () => {
    const found = { check: "exclusion", class: "broken promise", arm: "set-nx", count: 1, message: "", evidence: [] };
    const defect = { tag: "exclusion: broken promise", title: "Two workers held the same lock at the same time" };
    const said = (findings: LockResult["findings"]) => describeFailureTrials({ ...tried({ defect }), findings })[0];
    expect(said([])).toMatch(/The defect did not reproduce with real processes\.$/);
    expect(said([found])).toMatch(/It also occurred with real processes, in another part of this run\.$/);
    expect(said([{ ...found, class: "worker's clock" }])).toMatch(/It also occurred with real processes/);
    expect(said([{ ...found, arm: "another" }])).toMatch(/The defect did not reproduce with real processes\.$/);
  });
});

describe("a lock report's advice", () => {
  const advise = (topic: string, { duplicated = 45, productPerKey = 0 } = {}) => {
    const result = lockResult();
    result.arms.find(({ name }) => name === "none")!.jobs.duplicated = duplicated;
    result.advice = {
      ...result.advice,
      notes: [],
      lockWorthIt: { ...result.advice.lockWorthIt, product: 22, productPerKey },
    };
    return describeLockAdvice(result).find((one) => one.topic === topic)?.text;
  };

  it("the advice on whether to use a lock cites the run's duplicates, and mentions key overlap only if jobs share keys", () => {
    expect(advise("Worth a lock")).toMatch(/^Without a lock, .* made 45 jobs run twice\. .* idempotent\.$/);
    expect(advise("Worth a lock", { productPerKey: 0.5 })).toMatch(
      /45 jobs.* overlaps 0.5 others .* need a lock if this overlap exceeds/,
    );
    expect(advise("Worth a lock", { productPerKey: 0.001, duplicated: 0 })).toMatch(/^Different jobs .* need no lock/);
    expect(advise("Worth a lock", { duplicated: 0 })).toMatch(
      /^No two jobs shared a key\. If all jobs shared one, .* 22 others/,
    );
  });

  it("the TTL advice says that the lock hold time includes delays from faults", () => {
    expect(advise("TTL")).toContain("held the lock for up to 4.21 s, including delays from faults");
  });
});

describe("a lock report's footnotes", () => {
  const withArms = (change: (jobs: { duplicated: number }) => object) => {
    const result = lockResult();
    return { ...result, arms: result.arms.map((arm) => ({ ...arm, jobs: { ...arm.jobs, ...change(arm.jobs) } })) };
  };

  it("a lock report's footnotes say how many rows an idempotent job's duplicates damaged", () => {
    expect(lockReportFootnotes(lockResult()).join(" ")).not.toContain("idempotent");
    const unharmed = lockReportFootnotes(withArms(() => ({ harmedRows: 0 }))).join(" ");
    expect(unharmed).toMatch(/is idempotent: \d+ jobs ran more than once .*, so this job needs no lock\./);
    expect(lockReportFootnotes(withArms(() => ({ harmedRows: 1 }))).join(" ")).toMatch(
      /\d+ rows? differed from the result of a single execution/,
    );
  });

  it("a lock report's footnotes list the library defaults that a lock adapter overrides", () => {
    const result = lockResult();
    const changedDefaults = [
      { option: "retryCount", libraryDefault: 10, used: 0, why: "one attempt" },
      { option: "ttl", libraryDefault: null, used: "the TTL", why: "it has to be given" },
    ];
    const changed = {
      ...result,
      arms: result.arms.map((arm) => (arm.role === "lock" ? { ...arm, changedDefaults } : arm)),
    };
    expect(lockReportFootnotes(changed).join(" ")).toContain(
      "set-nx runs with non-default library options: retryCount 0, instead of 10 (one attempt); ttl the TTL, which has no default (it has to be given).",
    );
  });
});

it("a lock report says that a lock chose a longer TTL itself, instead of claiming that it renewed its lease", () => {
  const trial = { scenario: "slow-network", verdict: "held", ttlMs: 1_900, givenTtlMs: 30_000, outlivedLeases: 0 };
  expect(describeFailureTrials({ arms: [], trials: [trial] })).toEqual([
    "Renewal of a lease of 1.9 s: no renewal was seen, and the lock used its own lease of 30 s.",
  ]);
});
