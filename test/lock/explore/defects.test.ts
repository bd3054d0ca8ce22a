import { expect, test } from "vitest";
import { randomStream } from "../../../harness/core/random-stream.ts";
import { DefectCollector } from "../../../harness/lock/explore/defects.ts";
import { finding, outcomeWith } from "./fake-outcomes.ts";

const twoHolders = finding("exclusion", "broken promise");
const noKey = finding("validity", "no key");
const moments = Object.fromEntries(
  ["exclusion: broken promise", "validity: no key"].map((tag) => [tag, [{ atMs: 300, holders: [] }]]),
);
const scheduleWith = (count, name = "redis-pause", seed = 0) => ({
  workers: 1,
  jobs: [{ key: "k1", atMs: 100, forMs: 50 }],
  faults: Array(count).fill({ name, worker: 1, forMs: 100, when: { atMs: 0 } }),
  seed,
});

/**
 * Creates a defect collector. `behave` returns each schedule's outcome, and `see` passes a schedule to the collector,
 * as a search does.
 */
function collection(behave, { isAimed, ...options } = {}) {
  const seen = { played: 0, schedules: 0 };
  const play = async (schedule) => ++seen.played && outcomeWith({ moments, ...behave(schedule) });
  const defects = new DefectCollector({ play, confirm: play, cpuMs: () => seen.played, ...options });
  const see = async (schedule) => {
    if (!isAimed) await defects.reportWaiting();
    const outcome = await play(schedule);
    await defects.collect(schedule, outcome, ++seen.schedules);
    defects.planProvocations(schedule, outcome, randomStream(1, "test"));
  };
  return { defects, see, seen };
}

test("the lock search records after how many schedules it found a defect, and how long shrinking took", async () => {
  const { defects, see, seen } = collection(({ faults }) => faults.length > 0 && { findings: [twoHolders] });
  for (const count of [0, 2]) await see(scheduleWith(count));
  expect(defects.all).toMatchObject([
    {
      inherent: false,
      foundAfter: 2,
      foundAfterMs: 2,
      faultsBefore: 2,
      shrunkInMs: seen.played - 4,
      schedule: scheduleWith(1),
    },
  ]);
});

test("the lock search does not rerun an unavoidable failure in a fresh process, and shrinks its schedule unless shrinking is turned off", async () => {
  const behave = () => ({ findings: [{ ...twoHolders, inherent: true }], warnings: [finding("hygiene", "leftovers")] });
  for (const [keepsSchedules, left] of [
    [false, 0],
    [true, 2],
  ]) {
    const { defects, see } = collection(behave, { keepsSchedules, confirm: async () => undefined });
    await see(scheduleWith(2));
    await see(scheduleWith(1));
    expect(defects.all).toMatchObject([{ inherent: true, needsExactTiming: false, schedule: scheduleWith(left) }]);
    expect(await defects.suspicions()).toMatchObject([{ tag: "hygiene: leftovers", schedule: scheduleWith(left) }]);
    expect(defects.doubt()).toBeUndefined();
  }
});

test("a quick lock search keeps violations and warnings, but not failures that no lock can prevent", async () => {
  const findings = [twoHolders, { ...finding("liveness", "no grant"), inherent: true }];
  const { defects, see } = collection(() => ({ findings, warnings: [noKey] }), { isBrief: true });
  await see(scheduleWith(0));
  expect([defects.all, await defects.suspicions()]).toMatchObject([
    [{ tag: "exclusion: broken promise" }],
    [{ tag: "validity: no key" }],
  ]);
});

test.each([
  [false, 0],
  [true, 1],
])(
  "the lock search drops a check's warnings if the same check found a violation, unless no lock can prevent that violation (unavoidable: %s)",
  async (inherent, count) => {
    const { defects, see } = collection(() => ({
      findings: [{ ...noKey, inherent }],
      warnings: [finding("validity", "no majority")],
    }));
    await see(scheduleWith(0));
    expect(await defects.suspicions()).toHaveLength(count);
  },
);

test("a violation stays unconfirmed, and is not retried, if a fresh process reproduces it only as an unavoidable failure", async () => {
  let asked = 0;
  const confirm = async () => ++asked && outcomeWith({ findings: [{ ...twoHolders, inherent: true }] });
  const { defects, see } = collection(() => ({ findings: [twoHolders] }), { confirm });
  for (const count of [0, 1]) await see(scheduleWith(count));
  expect([defects.all, defects.doubt(), asked]).toEqual([[], expect.stringContaining("exclusion: broken promise"), 1]);
});

/** Simulates a defect that appears only with enough faults. `counts` gives the required number for each fault name. */
const needing =
  (counts) =>
  ({ faults }) =>
    faults.length >= counts[faults[0]?.name] && { findings: [twoHolders] };

test("a reproduced defect stays reported even if a simpler schedule for it fails to reproduce in a fresh process", async () => {
  let asked = 0;
  const confirm = async () => outcomeWith(++asked === 1 && { findings: [twoHolders] });
  const { defects, see } = collection(needing({ "redis-pause": 4, reset: 1 }), { confirm });
  await see(scheduleWith(4));
  await see(scheduleWith(1, "reset"));
  expect([asked, defects.doubt(), defects.all[0].schedule]).toEqual([2, undefined, scheduleWith(4)]);
});

test.each([
  [4, 3, "reset"],
  [4, 4, "redis-pause"],
  [3, 1, "redis-pause"],
])(
  "the lock search replaces a defect's schedule only if it is long and a later one is shorter (%i Redis pauses, then %i resets: reports %s)",
  async (first, later, name) => {
    const { defects, see } = collection(needing({ "redis-pause": first, reset: later }));
    await see(scheduleWith(first));
    await see(scheduleWith(later, "reset"));
    expect(defects.all).toMatchObject([
      { foundAfter: 1, schedule: { faults: expect.arrayContaining([expect.objectContaining({ name })]) } },
    ]);
  },
);

test.each([
  [1, 20],
  [4, 5],
])(
  "the lock search makes a limited number of attempts to reproduce a timing-sensitive defect reliably (%i steps: %i attempts)",
  async (steps, tries) => {
    const { see, seen } = collection(({ seed }) => seed === 0 && { findings: [twoHolders] });
    await see(scheduleWith(0));
    const before = seen.played;
    for (let count = 0; count < 30; count++) await see(scheduleWith(steps));
    expect(seen.played - before - 30).toBe(tries);
  },
);

test("a violation without a known cause is reported with its shortest schedule, preferably without a worker pause", async () => {
  const { defects, see } = collection(() => ({ findings: [finding("lost work", "never executed")] }), {
    keepsSchedules: true,
    isAimed: true,
  });
  for (const schedule of [scheduleWith(2), scheduleWith(1, "worker-stop"), scheduleWith(1), scheduleWith(3)])
    await see(schedule);
  expect(defects.all).toEqual([]);
  await defects.reportWaiting();
  expect(defects.all).toMatchObject([{ foundAfter: 3 }]);
});

test("shrinking prefers a schedule that shows two lock holders to one that shows only a late write, unless the latter needs fewer faults", async () => {
  const late = finding("validity", "late grant");
  const harm = (check) => ({ findings: [late, { ...finding(check, "any"), kind: "violation", causedBy: "validity" }] });
  const twoJobs = { ...scheduleWith(0), jobs: [0, 100].map((atMs) => ({ key: "k1", atMs, forMs: 50 })) };
  for (const [schedule, showsTwo, smaller, expected] of [
    [twoJobs, ({ jobs }) => jobs.length === 2, "late effects", "exclusion"],
    [twoJobs, ({ jobs }) => jobs.length === 2, "duplicates", "duplicates"],
    [scheduleWith(1), ({ faults }) => faults.length === 1, "late effects", "late effects"],
  ]) {
    const { defects, see } = collection((one) => harm(showsTwo(one) ? "exclusion" : smaller));
    await see(schedule);
    expect(defects.all[0].findings.map(({ check }) => check)).toEqual(["validity", expected]);
  }
});

test.each([
  ["a warning", () => ({ warnings: [noKey] }), 60, 0],
  ["a limit", () => ({ findings: [{ ...twoHolders, inherent: true }] }), 0, 60],
  ["a reliable defect", () => ({ findings: [twoHolders], warnings: [{ ...twoHolders }] }), 0, 0],
  ["a defect that needs exact timing", ({ seed }) => seed === 0 && { findings: [twoHolders] }, 60, 0],
])(
  "the lock search queues a bounded number of follow-up schedules, and none for a reproducible defect (%s)",
  async (_, behave, warnings, limits) => {
    const { defects, see } = collection(behave);
    for (let count = 0; count < 40; count++) await see(scheduleWith(0));
    expect([defects.provocations.warnings.length, defects.provocations.limits.length]).toEqual([warnings, limits]);
  },
);

const withFix = (one, fix) => ({ ...one, diagnosis: { cause: "", certainty: "proven", fix } });

test("the lock search groups findings into one defect only if they have the same proven fix", async () => {
  const ofFault = {
    "redis-pause": withFix(finding("ownership", "deleted"), "A new token."),
    reset: withFix(finding("ownership", "extended"), "A new token."),
    latency: withFix(finding("validity", "short lease"), "The whole TTL."),
  };
  const warnings = [withFix(finding("hygiene", "token used again"), "A new token.")];
  const { defects, see } = collection(({ faults }) => ({
    findings: faults.map(({ name }) => ofFault[name]),
    warnings,
  }));
  for (const name of Object.keys(ofFault)) await see(scheduleWith(1, name));
  expect(defects.all).toMatchObject([
    { tag: "ownership: deleted", consequences: [{ class: "extended", causedBy: "ownership: deleted" }] },
    { tag: "validity: short lease", consequences: [] },
  ]);
  expect(await defects.suspicions()).toEqual([]);
});

test.each([
  ["j1", [["exclusion: broken promise", 0]]],
  ["j2", [["exclusion: worker's clock", 1]]],
])(
  "a lock defect is attributed to an injected fault only if the same job is unaffected without that fault (job affected without it: %s)",
  async (job, expected) => {
    const harming = (kind, harmed) => ({ ...finding("exclusion", kind), evidence: [{ job: harmed }] });
    const { defects, see } = collection(({ faults }) => ({
      findings: [faults.length > 0 ? harming("worker's clock", "j1") : harming("broken promise", job)],
    }));
    await see(scheduleWith(1));
    expect(defects.all.map(({ tag, schedule }) => [tag, schedule.faults.length])).toEqual(expected);
  },
);
