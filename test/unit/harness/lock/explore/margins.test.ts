import { expect, test } from "vitest";
import { findMargins } from "../../../../../harness/lock/explore/margins.ts";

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

test("a margin is the smallest over the moments, less the 100 ms in which another worker notices the end of a lease", async () => {
  // The least of the lease is left right before the renewal.
  const pauses = ({ name, when, forMs }) => name === "worker-stop" && forMs > (when.atMs === 396 ? 820 : 1_200);
  const [stop, ...others] = await findMargins(renewing, breaksIf(pauses));
  expect(stop).toEqual({
    fault: "worker-stop",
    told: "A worker may pause for up to 0.7 s.",
    standsMs: 700,
    breaksMs: 850,
  });
  expect(others.map(({ breaksMs }) => breaksMs)).toEqual([null, null, null, null]);
  expect(others[0].told).toBe("Redis may pause for 3 s or more.");
});

test("the clock of the worker that waits is stepped, too", async () => {
  const margins = await findMargins(
    renewing,
    breaksIf(({ worker, stepMs }) => worker === 2 && stepMs > 10),
  );
  expect(margins.filter(({ breaksMs }) => breaksMs !== null)).toMatchObject([
    { told: "The clock of a worker may step forward by less than 0.05 s.", standsMs: 0 },
  ]);
});

test("a lock that refuses a very late reply may still break with a slightly late one", async () => {
  const late = ({ name, forMs }) => name === "delay-reply" && forMs >= 1_150 && forMs < 1_200;
  expect(await findMargins(renewing, breaksIf(late))).toContainEqual(expect.objectContaining({ breaksMs: 1_150 }));
});

test("what there is no time for is left out", async () => {
  let asked = 0;
  const margins = await findMargins(
    renewing,
    async () => false,
    () => ++asked > 1,
  );
  expect(margins.map(({ fault }) => fault)).toEqual(["worker-stop"]);
});

test("without renewal a job may last a little less than the lease", async () => {
  const [margin] = await findMargins({ ...renewing, renewal: "none" }, async ({ jobs }) => jobs[0].forMs > 1_000);
  expect(margin).toMatchObject({ told: "A job may last up to 0.9 s: nobody renews the lock.", breaksMs: 1_050 });
});

test("a lock that breaks by itself has no margin", async () => {
  expect(await findMargins(renewing, async () => true)).toEqual([]);
});

test("a semaphore has no margin, because one rival does not fill it", async () => {
  expect(await findMargins({ ...renewing, holders: 2 }, async () => false)).toEqual([]);
});
