import { expect, test } from "vitest";
import { describeLongLease, findToleranceMargins } from "../../../harness/lock/explore/margins.ts";
import { describeScheduleSteps } from "../../../harness/lock/explore/schedule.ts";

const commands = [
  { name: "SET", atMs: 0 },
  { name: "EVAL", atMs: 401 },
  { name: "EVAL", atMs: 2_520 },
];
const renewing = { renewal: "auto", holder: { worker: 1, commands, longestTtlMs: 0 } };
const breaksIf =
  (isHarmful) =>
  async ({ faults: [fault] }) =>
    fault !== undefined && isHarmful(fault);

test("the longest worker pause that a lock tolerates is the minimum over all start times, less the 100 ms between a competing worker's attempts", async () => {
  // The remaining lease is shortest just before the renewal.
  const pauses = ({ name, when, forMs }) => name === "worker-stop" && forMs > (when.atMs === 396 ? 820 : 1_200);
  const [stop, ...others] = await findToleranceMargins(renewing, breaksIf(pauses));
  expect(stop).toEqual({
    fault: "worker-stop",
    told: "The lock tolerates a worker pause of up to 0.7 s.",
    standsMs: 700,
    breaksMs: 850,
  });
  expect(others.map(({ breaksMs }) => breaksMs)).toEqual([null, null, null, null]);
  expect(others[0].told).toBe("The lock tolerates a Redis pause of 3 s or more.");
});

test("the largest clock jump that a lock tolerates is measured on the waiting worker as well as on the holder", async () => {
  const margins = await findToleranceMargins(
    renewing,
    breaksIf(({ worker, stepMs }) => worker === 2 && stepMs > 10),
  );
  expect(margins.filter(({ breaksMs }) => breaksMs !== null)).toMatchObject([
    { told: "The lock tolerates a worker's clock jumping forward by less than 0.05 s.", standsMs: 0 },
  ]);
});

test("measuring the reply delay that a lock survives finds a failure at a slight delay, even if a long delay is safe", async () => {
  const late = ({ name, forMs }) => name === "delay-reply" && forMs >= 1_150 && forMs < 1_200;
  expect(await findToleranceMargins(renewing, breaksIf(late))).toContainEqual(
    expect.objectContaining({ breaksMs: 1_150 }),
  );
});

test("measuring the longest faults that a lock survives skips the remaining faults when time runs out", async () => {
  let asked = 0;
  const margins = await findToleranceMargins(
    renewing,
    async () => false,
    () => ++asked > 1,
  );
  expect(margins.map(({ fault }) => fault)).toEqual(["worker-stop"]);
});

test("the measured job duration that a non-renewing lock tolerates is slightly less than its TTL", async () => {
  const [margin] = await findToleranceMargins(
    { ...renewing, renewal: "none" },
    async ({ jobs }) => jobs[0].forMs > 1_000,
  );
  expect(margin).toMatchObject({
    told: "The lock tolerates a job duration of up to 0.9 s.",
    breaksMs: 1_050,
  });
});

test("the longest faults that a lock survives are not measured if it fails without faults", async () => {
  expect(await findToleranceMargins(renewing, async () => true)).toEqual([]);
});

test("the longest tolerated faults are not measured for a semaphore, because a single competing worker cannot exceed its limit", async () => {
  expect(await findToleranceMargins({ ...renewing, holders: 2 }, async () => false)).toEqual([]);
});

async function triedFor(lock) {
  const tried = [];
  await findToleranceMargins(lock, async (schedule) => !tried.push(schedule));
  return tried;
}

test("a lock is reported to survive a fault of 3 s or more only after that fault was tried at every injection time", async () => {
  const steps = (await triedFor(renewing)).flatMap(describeScheduleSteps);
  expect(steps.filter((step) => / 3 s/.test(step))).toMatchInlineSnapshot(`
    [
      "At the first SET, worker 1 paused for 3 s.",
      "At the first EVAL, worker 1 paused for 3 s.",
      "At the first write of a job, worker 1 paused for 3 s.",
      "After 0.396 s, worker 1 paused for 3 s.",
      "At the start, Redis paused for 3 s.",
      "At the first write of a job, Redis paused for 3 s.",
      "After 0.396 s, Redis paused for 3 s.",
      "Worker 1 sent its first SET, and got the reply 3 s late.",
      "Worker 1 sent its first EVAL, and got the reply 3 s late.",
      "Worker 1 sent its second EVAL, and got the reply 3 s late.",
      "At the start, worker 2's clock jumped forward by 3 s.",
      "At the start, worker 1's clock jumped forward by 3 s.",
      "At the first write of a job, worker 1's clock jumped forward by 3 s.",
      "After 0.396 s, worker 1's clock jumped forward by 3 s.",
      "At the start, worker 2's clock jumped back by 3 s.",
      "At the start, worker 1's clock jumped back by 3 s.",
      "At the first write of a job, worker 1's clock jumped back by 3 s.",
      "After 0.396 s, worker 1's clock jumped back by 3 s.",
    ]
  `);
});

test.each([
  ["none", 100, undefined],
  ["auto", 2_500, undefined],
  ["manual", 2_500, 300],
])(
  "the longest tolerated faults are measured while another worker keeps trying to acquire the lock (renewal %s, job of %i ms)",
  async (renewal, forMs, renewEveryMs) => {
    const tried = await triedFor({ renewal, holder: { ...renewing.holder, worker: 2 } });
    const {
      jobs: [job, ...rivals],
      ...schedule
    } = tried.at(-1);
    expect([job.forMs, schedule.renewEveryMs]).toEqual([forMs, renewEveryMs]);
    expect(rivals.map(({ atMs }) => atMs)).toEqual(
      Array.from({ length: 15 + forMs / 100 }, (_, index) => 90 + 100 * index),
    );
    const faults = tried.flatMap(({ faults }) => faults);
    expect(faults.some(({ when }) => when?.atMs === 396)).toBe(renewal !== "none");
    expect(faults.some(({ worker }) => worker === 1)).toBe(true);
  },
);

test("a lock's own TTL is reported if it is at least twice the requested one", () => {
  expect(describeLongLease(2_399)).toEqual([]);
  expect(describeLongLease(2_400)).toMatchObject([{ fault: "worker-kill", standsMs: 2_400, breaksMs: null }]);
});

test("the longest pause that a lock is reported to survive is shorter than any pause that broke it during the search", async () => {
  const pause = { name: "worker-stop", worker: 1, when: { atMs: 777 }, forMs: 1_300 };
  const broken = [{ workers: 3, jobs: [], faults: [pause], seed: 0 }];
  const atThatMoment = breaksIf(({ when, forMs }) => when?.atMs === 777 && forMs >= 600);
  const [stop] = await findToleranceMargins({ ...renewing, broken }, atThatMoment);
  expect(stop).toMatchObject({ told: "The lock tolerates a worker pause of up to 0.45 s.", breaksMs: 600 });
  expect(await findToleranceMargins({ ...renewing, failsWithoutFault: true }, atThatMoment)).toEqual([]);
});
