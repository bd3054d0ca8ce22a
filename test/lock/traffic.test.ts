import { expect, test } from "vitest";
import { isPerformanceOnly, parseLockPlan } from "../../harness/contracts/lock-plan.ts";
import { measureStages } from "../../harness/lock/result/stages.ts";
import { planLockRun } from "../support/lock-request.ts";

const plan = (options) => planLockRun({ seed: "1", faults: "none", ...options });
const countBetween = (arrivals, fromS, toS) =>
  arrivals.filter(({ atUs }) => atUs >= fromS * 1e6 && atUs < toS * 1e6).length;

test.each(["poisson", "constant"])("each stage gets its jobs, and a ramp rises (%s)", async (arrivals) => {
  const options = { rate: "20/s for 10s, 0/s for 5s, 0 to 400/s over 10s", arrivals };
  const { plan: planned } = await plan(options);
  expect([planned.roundMs, planned.rounds.length]).toEqual([25_000, 1]);
  const jobs = planned.rounds[0].arrivals;
  expect([countBetween(jobs, 0, 10), countBetween(jobs, 10, 15), countBetween(jobs, 15, 25)]).toEqual([200, 0, 2_000]);
  expect(Math.abs(countBetween(jobs, 15, 20) - 500)).toBeLessThan(50);
  expect(parseLockPlan(JSON.parse(JSON.stringify((await plan(options)).plan)))).toEqual(planned);
});

test.each([{}, { virtual: "true" }])("a long run repeats the stages, and never cuts them (%j)", async (time) => {
  const { parts, adjustments } = await plan({ rate: "20/s for 1min, 200/s for 10s", duration: "1h", ...time });
  const { roundMs, rounds } = parts.planOf(2);
  expect([parts.count, roundMs, rounds.length, rounds[0].arrivals.length]).toEqual([51, 70_000, 1, 3_200]);
  expect(adjustments).toEqual([expect.stringContaining("51 rounds")]);
});

test("a duration that would cut the stages is refused", async () => {
  await expect(plan({ rate: "20/s for 1min", duration: "40s" })).rejects.toThrow("Remove --duration 40s");
});

test.each([1, 2])("Zipf keys with the exponent %i have the expected frequencies", async (exponent) => {
  const { plan: planned } = await plan({ keys: `zipf(3, exponent=${exponent})`, rate: "1000/s" });
  const jobs = planned.rounds.flatMap(({ arrivals }) => arrivals);
  const total = 1 + 2 ** -exponent + 3 ** -exponent;
  for (const rank of [1, 2, 3]) {
    const share = jobs.filter(({ key }) => key.endsWith(`:k${rank}`)).length / jobs.length;
    expect(Math.abs(share - rank ** -exponent / total)).toBeLessThan(0.015);
  }
});

test("a rate sweep of a hot key retries refusals, and starts below the key's ceiling", async () => {
  const { plan: first } = await plan({ sweep: "rate", keys: "1", jobTime: "10ms" });
  expect(first.load).toMatchObject({ keys: 1, retryAfterMs: 10, perMinute: 3_000 });
});

test("a rate sweep takes steady latency for the whole of each round, and no other fault", async () => {
  const { sweep } = await plan({ sweep: "rate", faults: "latency(base=1ms)" });
  const step = sweep.planOf({ ...sweep.first, roundMs: 10_000 });
  expect(step.rounds[0].faults).toMatchObject([{ name: "latency", forMs: 10_000 }]);
  expect([isPerformanceOnly(step), step.proxied, step.trace]).toEqual([true, true, undefined]);
  for (const faults of ["redis-pause(for=100ms)", "latency(base=1ms, for=1s)"])
    await expect(plan({ sweep: "rate", faults })).rejects.toThrow("add only latency");
});

test("a job counts for the stage of its arrival, and a burst drains when the backlog is as short as before", () => {
  const stages = [60, 600, 60].map((rate) => ({ fromPerMinute: rate, toPerMinute: rate, durationMs: 1_000 }));
  // The first job never begins. The one that arrives after the burst delays the end of the backlog.
  const timesS = { a: [0.5], b: [1.1, 2.5], c: [1.9, 2.6], d: [2.1, 2.75] };
  const entries = Object.entries(timesS);
  const facts = {
    index: { arrivals: new Map(entries.map(([job, [atS]]) => [job, { invoke: { atNs: atS * 1e9 } }])) },
    loadStartNs: 0,
    begunNs: entries.flatMap(([, [, begunS]]) => (begunS ? begunS * 1e9 : [])),
    jobWaitsNs: new Map(entries.map(([job, [atS, begunS = 3]]) => [job, (begunS - atS) * 1e9])),
    responsesNs: new Map(),
    freeKeyAcquires: [],
  };
  const measured = measureStages(facts, stages);
  expect(measured.map(({ offered }) => offered)).toEqual([1, 2, 1]);
  expect(measured.map(({ drainMs }) => drainMs)).toEqual([undefined, 750, undefined]);
  expect(measured[1].grant.maxMs).toBeCloseTo(1_400, -1);
});
