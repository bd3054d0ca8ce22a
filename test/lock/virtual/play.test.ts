// @module-tag gate
// @module-tag own-process

import { expect, test } from "vitest";
import { prepareThread } from "../../../harness/simulation/node/replace-globals.ts";

const { prepareLockForSearch } = await import("../../../harness/commands/explore/explore.ts");
const { findMatrixLocks } = await import("../../../harness/commands/workloads.ts");
const subject = await prepareLockForSearch((await findMatrixLocks(["set-nx"], "."))[0]);
// prepareThread replaces globals. This affects no other test file, because each file runs in its own process.
await prepareThread();
const { planOfSchedule } = await import("../../../harness/lock/explore/play.ts");
const { ScheduleRunner } = await import("../../../harness/lock/explore/runner.ts");

const jobs = [0, 1_300].map((atMs) => ({ key: "k1", atMs, forMs: 300 }));
const scheduleOf = (...faults) => ({ workers: 2, jobs, faults, seed: 0 });
const fault = (name, atMs = 0) => ({ name, worker: 1, forMs: 100, lagMs: 10, when: { atMs } });

async function loaded(defect) {
  const runner = new ScheduleRunner();
  await runner.load(subject, defect);
  return runner;
}

test("a correct lock passes a schedule without faults, and its commands are recorded", async () => {
  const runner = await loaded();
  const { outcome } = await runner.run(scheduleOf());
  expect(outcome).toMatchObject({ findings: [], broke: false, checkError: undefined, commands: ["SET", "EVAL"] });
  expect(await runner.observe()).toMatchObject({ renewal: "none", holder: { commands: { 0: { name: "SET" } } } });
});

test("a lock that is granted after its TTL has expired is reported as 'not guaranteed', unless a regression test checks for that defect", async () => {
  const late = scheduleOf({
    name: "delay-reply",
    worker: 1,
    forMs: 1_400,
    command: { names: "SET", nth: 1, fromMs: 0 },
  });
  const findingsOf = async (runner) => (await runner.run(late)).outcome.findings;
  const limits = await findingsOf(await loaded());
  expect(new Set(limits.map(({ inherent }) => inherent))).toEqual(new Set([true]));
  const grant = limits.find(({ check }) => check === "validity");
  expect((await findingsOf(await loaded(`validity: ${grant.class}`))).some(({ inherent }) => !inherent)).toBe(true);
});

test.each(["reset", "redis-kill"])(
  "a lock release that is delayed by the fault %s and then by a connection reset gets a warning, not a violation",
  async (name) => {
    const outages = [fault(name, 100), fault("reset", 2_550)].map((one) => ({ ...one, forMs: 2_400 }));
    const { outcome } = await (await loaded()).run({ ...scheduleOf(...outages), workers: 1 });
    expect(outcome.findings.filter(({ inherent }) => !inherent)).toEqual([]);
    expect(outcome.warnings.find(({ check }) => check === "hang").message).toContain("2 Redis or network faults");
  },
);

test.each([
  [["redis-failover", "worker-stop"], true],
  [["redis-failover", "redis-pause"], false],
  [["redis-kill", "worker-stop"], true],
  [["redis-kill", "redis-pause"], true],
  [["redis-kill", "reset"], true],
  [["redis-pause", "redis-oom", "reset"], true],
  [["no-such-fault"], false],
])(
  "a simulated schedule runs only if its faults are valid and compatible (faults: %j, runs: %s)",
  async (names, isPlayed) => {
    const faults = names.map((name, index) =>
      name === "no-such-fault" ? { name: "written", plan: name, told: "" } : fault(name, 500 * index),
    );
    expect((await (await loaded()).run(scheduleOf(...faults))).outcome !== undefined).toBe(isPlayed);
  },
);

test("a simulated schedule uses the fault proxy only if one of its faults needs it", () => {
  const isProxied = (...faults) => planOfSchedule(scheduleOf(...faults), subject).proxied;
  expect([isProxied(), isProxied(fault("worker-stop"))]).toEqual([false, false]);
  expect(isProxied(fault("worker-stop"), fault("reset"))).toBe(true);
  expect(planOfSchedule(scheduleOf(), subject)).toMatchObject({ excusesLimits: true, slowsFloods: true });
});
