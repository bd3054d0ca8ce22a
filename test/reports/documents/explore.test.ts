import { expect, test } from "vitest";
import type { Evidence, Finding } from "../../../harness/contracts/check.ts";
import { listLockDefects } from "../../../reports/defects/lock.ts";
import { clipFaultsToEvidence } from "../../../reports/evidence/lanes.ts";
import { rootCauseOfSchedule } from "../../../reports/evidence/schedule-cause.ts";
import { builtInReporters } from "../../../reports/registry.ts";
import { context } from "../../fixtures/results/context.ts";
import { exploreResult } from "../../fixtures/results/explore-result.ts";

const describeDefect = (result, defect) => listLockDefects({ ...result, defects: [defect] }, [])[0];

test.each([
  [0, 1, "No fault is needed."],
  [1, 1, "A worker died. Found after"],
  [2, 2, "A worker died. Found after"],
  [2, 3, "The search had injected 3 faults, and the failure needs 2 of them."],
])(
  "a lock defect's report says which of the injected faults the failure needs (%i of %i: %s)",
  (needed, faultsBefore, sentence) => {
    const result = exploreResult();
    const defect = { ...result.defects[0]!, faultsBefore, steps: Array<string>(needed).fill("A worker died.") };
    const { trigger, details } = describeDefect(result, defect);
    expect([trigger, ...details].join(" ")).toContain(sentence);
  },
);

test("a defect's timeline shows its faults relative to the first event", () => {
  const result = exploreResult();
  const firstNs = result.findings[0]!.evidence[0]!.atNs;
  const faults = [{ name: "worker-stop", target: "worker:2", fromNs: firstNs + 1e6, toNs: firstNs + 3e6 }];
  expect(describeDefect(result, { ...result.defects[0]!, faults }).diagram().text).toContain("worker-stop");
  expect(clipFaultsToEvidence(faults, result.findings[0])).toEqual([
    { name: "worker-stop", target: "worker:2", worker: 2, fromMs: 1, toMs: 3 },
  ]);
});

const finding = (check: string, kind: string, evidence: Partial<Evidence>[] = []): Finding => ({
  check,
  class: kind,
  arm: "my-lock",
  count: 1,
  message: "",
  evidence: evidence as Evidence[],
});

const deletedBy = (worker: number | undefined) =>
  finding("ownership", "deleted", [
    { op: "acquire", phase: "ok", worker: 1 },
    { op: "trace", detail: { worker } },
  ]);

const heldBy = (...workers: number[]) =>
  finding(
    "exclusion",
    "broken promise",
    workers.map((worker) => ({ op: "acquire", phase: "ok", worker })),
  );

test("a failure that no lock can prevent has no suggested fix, with or without a fault", () => {
  const result = { ...exploreResult(), findings: [{ ...finding("exclusion", "expired hold"), evidence: [] }] };
  const limit = { ...result.defects[0]!, findings: [0], inherent: true };
  const faults = [{ name: "worker-stop", target: "worker:2", fromNs: 0, toNs: 1 }];
  expect(describeDefect(result, { ...limit, faults }).fix).toBeUndefined();
  expect(describeDefect(result, { ...limit, faults: [] }).fix).toBeUndefined();
  expect(describeDefect(result, { ...limit, faults: [], inherent: false }).fix).toMatch(/^Renew the lock/);
});

test.each([
  ["Two workers held the same lock at the same time", [heldBy(1, 2)]],
  ["Two jobs of one worker held the same lock at the same time", [heldBy(2, 2)]],
  [
    "Two jobs of one worker held the same lock, because the lock was granted after its lease had already ended",
    [heldBy(2, 2), finding("validity", "dead grant")],
  ],
  ["Two jobs of one worker held the same lock at the same time", [{ ...heldBy(2, 2), class: "same holder" }]],
  ["A worker deleted the lock of another worker", [deletedBy(2)]],
  ["A worker deleted a lock that may belong to another worker", [deletedBy(undefined)]],
  ["A worker deleted a lock that may belong to another worker", [deletedBy(1)]],
  ["A worker deleted the lock of another worker", [{ ...deletedBy(undefined), kind: "violation" }]],
  [
    "Two workers held the same lock, because a worker deleted the lock of another worker",
    [finding("exclusion", "broken promise"), deletedBy(2)],
  ],
  [
    "Two workers held the same lock, because the lock was granted after its lease had already ended",
    [finding("exclusion", "expired hold"), finding("validity", "dead grant")],
  ],
  [
    "Two workers held the same lock, because the lock set a shorter TTL in Redis than the caller requested",
    [finding("exclusion", "expired hold"), finding("validity", "short lease")],
  ],
  ["Two workers held the same lock at the same time", [finding("exclusion", "broken promise")]],
])("a lock defect's findings are combined into the title: %s", (title, findings) => {
  expect(rootCauseOfSchedule(findings).title).toBe(title);
});

test.each([
  [1, "job"],
  [2, "worker"],
])(
  "a finding about a deleted lock key says whether it belonged to another worker or another job of the same worker (worker %d deletes: %s)",
  (deleter, owner) => {
    const commandOf = (worker) => ({ op: "trace", detail: { kind: "command", worker } });
    const evidence = [commandOf(1), { op: "acquire", phase: "ok", worker: 1 }, commandOf(deleter)];
    const { title } = rootCauseOfSchedule([{ ...finding("ownership", "deleted", evidence), kind: "violation" }]);
    expect(title).toBe(`A worker deleted the lock of another ${owner}`);
  },
);

test.each([
  ["j1", "The same job ran twice at the same time"],
  ["j2", "Two workers held the same lock at the same time"],
])(
  "a defect's title says that a job ran twice only if its timeline shows the same job holding the lock twice (j1 and %s: %s)",
  (job, title) => {
    const grants = ["j1", job].map((job, index) => ({ op: "acquire", phase: "ok", worker: index + 1, job }));
    const findings = [finding("exclusion", "broken promise", grants), finding("duplicates", "concurrent")];
    expect(rootCauseOfSchedule(findings).title).toBe(title);
  },
);

test("a finding about two jobs of one worker does not speak of another worker", () => {
  const { evidence } = heldBy(2, 2);
  for (const findings of [
    [{ ...finding("exclusion", "expired hold"), evidence }],
    [{ ...finding("exclusion", "released early"), evidence }],
    [heldBy(2, 2)],
    [heldBy(2, 2), deletedBy(2)],
    [heldBy(2, 2), finding("ownership", "replaced")],
  ]) {
    const { title, why, fix } = rootCauseOfSchedule(findings);
    expect(`${title} ${why} ${fix}`).not.toMatch(/(another|other|second|next) worker|two workers/i);
  }
});

test("the report on a lock's defect advises searching again after the fix, because one defect can hide another", () => {
  const result = exploreResult();
  expect(result.defects.map((defect) => /search again/.test(describeDefect(result, defect).details[0]))).toEqual([
    true,
    true,
    false,
  ]);
});

test.each(["terminal", "markdown", "html", "junit"])(
  "the %s report shows the root violation first, and its consequences below",
  async (name) => {
    const base = exploreResult();
    const [overlap, deleted] = base.findings;
    const judged = (one, property, causedBy) => ({ ...one, kind: "violation", property, causedBy });
    const findings = [
      judged(overlap, "mutual exclusion", "ownership: deleted"),
      judged(deleted, "ownership"),
      judged({ ...overlap, check: "duplicates", class: "concurrent" }, "jobs", "ownership: deleted"),
    ];
    const properties = [
      { arm: "my-lock", name: "ownership", state: "violated", message: "Gone.", findings: ["ownership: deleted"] },
    ];
    const result = {
      ...base,
      findings,
      properties,
      defects: [{ ...base.defects[1], findings: [0, 1], consequences: [2] }],
    };
    const { stdout = "", files = {} } = builtInReporters.find((one) => one.name === name).onResult(result, context);
    expect([stdout, ...Object.values(files)].join()).toMatch(
      /Two workers held the same lock, because a worker deleted the lock.*Consequences: the same job ran twice/s,
    );
  },
);

test("a mistake that fails the run is not also listed as one that no lock can prevent", () => {
  const [defect] = exploreResult().defects;
  const findings = [deletedBy(2), { ...deletedBy(2), inherent: true }];
  const defects = [false, true].map((inherent, at) => ({ ...defect, findings: [at], consequences: [], inherent }));
  const shown = listLockDefects({ ...exploreResult(), findings, defects }, []);
  expect(shown.map(({ isTolerated }) => isTolerated)).toEqual([false]);
});
