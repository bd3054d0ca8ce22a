import { expect, test } from "vitest";
import { Timeline } from "../../../harness/lock/long-run/timeline.ts";
import { LongRunTotals } from "../../../harness/lock/long-run/totals.ts";
import { lockFigures } from "../../../harness/results/figures/lock.ts";
import { summariseLatencies } from "../../../harness/statistics/histogram.ts";
import { lockResult, overlapFinding } from "../../fixtures/results/lock-result.ts";
import { planOf } from "../checks/hand-written.ts";

const stop = { id: "f1", name: "worker-stop", targets: [], parameters: {}, trigger: { kind: "at", atMs: 0 } };
const plan = { ...planOf(), rounds: [{ round: 1, order: [0], arrivals: [], faults: [stop] }] };

function unite(parts, interrupted = undefined) {
  const totals = new LongRunTotals(plan, 5);
  for (const [index, part] of parts.entries())
    totals.add(part, { isShown: index === 0 || part.status === "failed", loadMs: part.loadMs });
  return totals.result(interrupted);
}

const partOf = (seed, row = { state: "held", tested: { jobs: 9 } }) => ({
  ...lockResult({ seed, rounds: 1 }),
  properties: [{ arm: "set-nx", name: "jobs", ...row }],
});
const [first, second] = [partOf(1), partOf(2)];

test("a long run sums the figures of its parts, and shows the rounds of the part whose history is stored", () => {
  const whole = unite([first, second, second]);
  const countsOf = ({ arms, bounds }) => [
    ...arms.flatMap(({ jobs, acquire }) => [jobs.executed, jobs.duplicated, acquire.count]),
    bounds[0].faultWindows.n,
  ];
  expect(countsOf(whole)).toEqual(countsOf(first).map((count, index) => count + 2 * countsOf(second)[index]));
  expect(whole).toMatchObject({ status: "passed", parts: { planned: 5, done: 3, shown: 1 }, faults: first.faults });
});

test("a mean weighs each part by its load, whatever its place in the run", () => {
  const withRate = (throughputPerMin, loadMs) => ({
    ...first,
    loadMs,
    arms: first.arms.map((arm) => ({ ...arm, throughputPerMin })),
  });
  const whole = unite([withRate(100, 5_000), withRate(100, 5_000), withRate(400, 2_000)]);
  expect(whole.arms[2].throughputPerMin).toBeCloseTo(150);
});

test("the rate of a stopped run counts its last part only for the time that it ran", () => {
  const arms = first.arms.map((arm) => ({ ...arm, backlog: { grewBy: 0, arrived: 50 } }));
  const cutShort = {
    ...first,
    arms: arms.map((arm) => ({ ...arm, jobs: { ...arm.jobs, executed: 20 } })),
    loadMs: 1_000,
  };
  const whole = { ...first, arms: arms.map((arm) => ({ ...arm, jobs: { ...arm.jobs, executed: 100 } })) };
  const result = unite([whole, cutShort], "SIGINT");
  expect(result.status).toBe("interrupted");
  expect(lockFigures.rate.read({ result, arm: result.arms[2] })).toBeCloseTo(1_200);
});

test("the report of a long run shows the part that failed", () => {
  const failed = {
    ...partOf(3, { state: "violated", message: "Twice." }),
    status: "failed",
    findings: [overlapFinding()],
  };
  const { findings, faults } = failed;
  expect(unite([first, failed, second])).toMatchObject({ status: "failed", parts: { shown: 2 }, findings, faults });
});

test.each([
  ["the run itself was in doubt", undefined, "unknown"],
  ["its lock did no job", ["jobs"], "unknown"],
  ["it lacked a situation that another part had", ["contested acquires"], "passed"],
])("if a part is inconclusive because %s, the run is %3$s", (_, missing, status) => {
  const whole = unite([first, partOf(2, { state: "not tested", message: "No verdict.", missing }), second]);
  expect(whole.status).toBe(status);
  if (status === "unknown") expect(whole.statusReason).toBe("In round 2: No verdict.");
});

test("the baselines' duplicates are summed over the parts, and may then suffice for a verdict", () => {
  const weak = unite([{ ...first, power: { concurrentDuplicatesInControl: 3, faultWindows: 1, enough: false } }]);
  expect([weak.status, unite([weak, weak]).status]).toEqual(["unknown", "passed"]);
});

test("a warning that recurs with other numbers is listed once", () => {
  const warned = (text) => ({ ...first, warnings: [`The trace was interrupted ${text} in all.`] });
  expect(unite([warned("once, for 2.1 s"), warned("3 times, for 950 ms")]).warnings).toHaveLength(1);
});

test("a timeline keeps at most 240 points of equal length, and loses no job", () => {
  const timeline = new Timeline();
  const acquire = summariseLatencies([1e6]);
  for (let part = 1; part <= 250; part += 1)
    timeline.add({
      loadMs: 30_000,
      arms: [
        { name: "a", executed: 600, duplicated: part === 250 ? 1 : 0, lost: 0, acquire, memory: { redisBytes: part } },
      ],
    });
  const points = timeline.points();
  expect(points).toHaveLength(125);
  expect(new Set(points.map(({ loadMs, arms: [arm] }) => `${loadMs} ${arm.executed} ${arm.acquire.count}`))).toEqual(
    new Set(["60000 1200 2"]),
  );
  expect(points.at(-1).arms[0]).toMatchObject({ duplicated: 1, memory: { redisBytes: 250 } });
});
