import { describe, expect, it } from "vitest";
import type { LockResult, TrialResult } from "../../../../harness/results/lock-schema.ts";
import { footnotes, headline, throughputChange, trialSentences } from "../../../../reports/summary/lock.ts";
import { lockResult, shortLeaseTrial as trial } from "../../../fixtures/results/lock-result.ts";

describe("the headline", () => {
  it("counts the jobs that ran twice or more", () => {
    expect(headline(lockResult())).toMatch(/^No job ran twice with set-nx\. Without a lock, \d+ of \d+ did\.$/);
  });

  it("of the incident tells how often one job ran", () => {
    const incident = { ...lockResult(), config: { ...lockResult().config, preset: "incident" } };
    expect(headline(incident)).toContain("Without a lock, one job ran 3 times, and ");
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

  it("counts jobs of the comparison only", () => {
    expect(headline(failed(2))).toMatch(/ \(2 of \d+ jobs\)\.$/);
    // One of the three was seen in a trial.
    expect(headline(failed(3))).toMatch(/ \(3 times\)\.$/);
  });
});

describe("the trials", () => {
  const tried = (change: Partial<TrialResult> = {}) => {
    const result = lockResult();
    return { ...result, plan: { ...result.plan, ttlMs: 15_000 }, trials: [{ ...trial, ...change }] };
  };

  it("do not say that nothing was found if nothing was played in virtual time", () => {
    const explored = [{ arm: "set-nx", schedules: 0, mistakes: [], command: "npx harness explore" }];
    expect(trialSentences({ ...lockResult(), explored })).toEqual([
      "Virtual time, set-nx: no schedule ran in the time. For more: npx harness explore",
    ]);
  });

  it("do not call a mistake unseen that the same run shows on real processes", () => {
    const found = { check: "exclusion", class: "broken promise", arm: "set-nx", count: 1, message: "", evidence: [] };
    const defect = { tag: "exclusion: broken promise", title: "Two workers held the same lock at the same time" };
    const said = (findings: LockResult["findings"]) => trialSentences({ ...tried({ defect }), findings })[0];
    expect(said([])).toMatch(/It was not seen on real processes\.$/);
    expect(said([found])).toMatch(/It happened on real processes, too, in another part of this run\.$/);
    expect(said([{ ...found, class: "worker's clock" }])).toMatch(/It happened on real processes, too/);
    expect(said([{ ...found, arm: "another" }])).toMatch(/It was not seen on real processes\.$/);
  });
});

it("a run that was cut short, or had few jobs, does not tell what the lock changed in throughput", () => {
  const result = lockResult();
  const lock = result.arms.find(({ role }) => role === "lock")!;
  const ofJobs = (offered: number) => ({
    ...result,
    arms: result.arms.map((arm) => ({ ...arm, jobs: { ...arm.jobs, offered } })),
  });
  expect(throughputChange(result, lock)).toBeDefined();
  expect(throughputChange({ ...result, status: "interrupted" }, lock)).toBeUndefined();
  expect(throughputChange(ofJobs(100), ofJobs(100).arms.find(({ role }) => role === "lock")!)).toBeDefined();
  expect(throughputChange(ofJobs(99), lock)).toBeUndefined();
});

describe("the footnotes", () => {
  const withArms = (change: (jobs: { duplicated: number }) => object) => {
    const result = lockResult();
    return { ...result, arms: result.arms.map((arm) => ({ ...arm, jobs: { ...arm.jobs, ...change(arm.jobs) } })) };
  };

  it("say of an idempotent job that its duplicates did no harm, or how much they did", () => {
    expect(footnotes(lockResult()).join(" ")).not.toContain("idempotent");
    const unharmed = footnotes(withArms(() => ({ harmedRows: 0 }))).join(" ");
    expect(unharmed).toMatch(/is idempotent: \d+ jobs ran twice or more .*, unharmed: such a job needs no lock\./);
    expect(footnotes(withArms(() => ({ harmedRows: 1 }))).join(" ")).toMatch(/\d+ rows? did not end as one execution/);
  });

  it("name what an adapter changes of its library's defaults", () => {
    const result = lockResult();
    const changedDefaults = [
      { option: "retryCount", libraryDefault: 10, used: 0, why: "one attempt" },
      { option: "ttl", libraryDefault: null, used: "the TTL", why: "it has to be given" },
    ];
    const changed = {
      ...result,
      arms: result.arms.map((arm) => (arm.role === "lock" ? { ...arm, changedDefaults } : arm)),
    };
    expect(footnotes(changed).join(" ")).toContain(
      "set-nx is not run with all defaults of its library: retryCount 0, instead of 10 (one attempt); ttl the TTL, which has no default (it has to be given).",
    );
  });
});
