// @module-tag gate
// @module-tag build

import { resolve } from "node:path";
import { expect, test } from "vitest";
import { reported } from "../fixtures/results/context.ts";
import { armOf, ROUNDS_ONLY, runLock } from "../support/run-harness.ts";

const failover = (...args) => runLock(["--faults", "failover", ROUNDS_ONLY, "--seed", "1", ...args]);

test("a failover that loses held locks fails the run, even if no other worker takes them", async () => {
  // The queue redelivers nothing within the round, so no job can have a second holder.
  const { result } = await failover("--virtual", "--topology", "replicated", "--visibility", "20s");
  const { failover: cost, jobs } = armOf(result, "set-nx");
  expect(result.findings.map(({ class: kind }) => kind)).toEqual(["lost in a failover"]);
  expect([result.status, jobs.duplicated, cost.downtime.count]).toEqual(["failed", 0, 3]);
  expect(cost.lostLocks).toBeGreaterThan(0);
  expect(cost.heldLocks).toBeGreaterThan(cost.lostLocks);
  const page = reported("html", result);
  expect(page).toContain(`(${cost.lostLocks} of ${cost.heldLocks} locks)`);
  expect(page).toContain("the server fails, and the lock is lost");
  expect(page).toMatch(/<rect class="hold-past" x="[\d.]+%"/);
});

test("Redlock loses no lock with a minority of its servers", async () => {
  const { result } = await failover("--virtual", "--topology", "redlock", "--lock", "redlock");
  expect(armOf(result, "redlock").failover).toMatchObject({ lostLocks: 0, downtime: { count: 3 } });
  expect(result.status).toBe("passed");
});

test("a limit on the time without locks passes only with the user's own detection time", async () => {
  const judge = async (fault) => {
    const short = [
      "--virtual",
      "--topology",
      "sentinel",
      "--rounds",
      "1",
      "--rate",
      "300",
      "--no-control",
      ROUNDS_ONLY,
    ];
    const { result, stderr } = await runLock([
      ...short,
      "--faults",
      fault,
      "--assert",
      "downtime.max<5s",
      "--seed",
      "1",
    ]);
    return [result.assertions[0].state, stderr.includes("cannot pass with an assumed detection time")];
  };
  expect(await judge("failover")).toEqual(["not tested", true]);
  expect(await judge("failover(detect=1s)")).toEqual(["held", false]);
  expect(await judge("failover(detect=8s)")).toEqual(["violated", false]);
});

test("a client with ioredis's defaults hangs on a vanished primary, and the built-in lock does not", async () => {
  const short = ["--virtual", "--topology", "sentinel", "--rounds", "1", "--rate", "300", "--no-control", ROUNDS_ONLY];
  const locks = ["--lock", "set-nx", "--lock", resolve("test/fixtures/locks/default-ioredis.mjs")];
  const { result } = await runLock([
    ...short,
    ...locks,
    "--faults",
    "failover(primary=vanished, lag=0ms)",
    "--seed",
    "1",
  ]);
  const hangs = result.findings.filter(({ check }) => check === "hang");
  expect([...new Set(hangs.map(({ arm }) => arm))]).toEqual(["default-ioredis"]);
  expect(hangs[0].diagnosis.fix).toContain("failoverDetector");
  expect(armOf(result, "set-nx").failover.downtime.maxMs).toBeLessThan(6_000);
});
