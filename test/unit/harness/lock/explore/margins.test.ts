import { expect, test } from "vitest";
import { indexRound } from "../../../../../harness/history/round-index.ts";
import { holdsOf } from "../../../../../harness/lock/checks/holds.ts";
import { findMargins, firstRenewalMsOf } from "../../../../../harness/lock/explore/margins.ts";
import type { Schedule } from "../../../../../harness/lock/explore/schedule.ts";
import { command, execution, runOf } from "../../lock/checks/hand-written.ts";

/** A lock that breaks when worker 2 stands still for longer than this. */
const breaksBeyond =
  (ms: number) =>
  async ({ faults: [fault] }: Schedule) => {
    const [, length] = /^worker-stop\(.*worker:2.*for=(\d+)ms/.exec(fault?.plan ?? "") ?? [];
    return Number(length ?? 0) > ms;
  };

test("the margin is what surely does no harm: another worker notices the end of a lease up to 100 ms late", async () => {
  const [stop, ...others] = await findMargins({ renewal: "auto" }, breaksBeyond(1_020));
  expect(stop).toEqual({
    fault: "worker-stop",
    told: "A worker may stand still for up to 0.9 s.",
    standsMs: 900,
    breaksMs: 1_050,
  });
  expect(others.map(({ breaksMs }) => breaksMs)).toEqual([null, null, null, null]);
  expect(others[0]?.told).toBe("Redis may stand still for 3 s or more.");
});

test("a lock that stands nothing says so", async () => {
  const [stop] = await findMargins({ renewal: "auto" }, breaksBeyond(10));
  expect(stop).toMatchObject({ told: "A worker may stand still for less than 0.05 s.", standsMs: 0, breaksMs: 50 });
});

test("what there is no time for is left out", async () => {
  let played = 0;
  const breaks = async () => {
    played += 1;
    return false;
  };
  const margins = await findMargins({ renewal: "auto" }, breaks, () => played > 1);
  expect(margins.map(({ fault }) => fault)).toEqual(["worker-stop"]);
  expect(await findMargins({ renewal: "auto" }, breaksBeyond(1_000), () => played > 1)).toEqual([]);
});

test("without renewal a job may last a little less than the lease", async () => {
  const margins = await findMargins({ renewal: "none" }, async ({ jobs }) => jobs[0]!.forMs > 1_000);
  expect(margins[0]).toEqual({
    ...{ fault: "long job", told: "A job may last up to 0.9 s: nobody renews the lock." },
    ...{ standsMs: 900, breaksMs: 1_050 },
  });
});

test("a lock that breaks by itself has no margin", async () => {
  expect(await findMargins({ renewal: "auto" }, async () => true)).toEqual([]);
});

test("a lock that renews itself is stopped right before a renewal, when the least of its lease is left", async () => {
  const plans: string[] = [];
  await findMargins({ renewal: "auto", firstRenewalMs: 401.2 }, async ({ faults }) => {
    plans.push(...faults.map(({ plan }) => plan));
    return false;
  });
  expect(plans).toContain("worker-stop(on=grant, nth=1, after=396ms, target=worker:1, for=900ms)");
  expect(plans).toContain("redis-pause(on=grant, nth=1, after=396ms, for=900ms)");
});

test("a renewal without the token is the first renewal, too, and a command right after the grant is not", () => {
  const job = execution({ worker: 1, acquire: [0, 10, { token: "t1" }], release: [2_500, 2_510] });
  const trace = [command(5, "SET k1 t1 PX 1200 NX"), command(11, "GET k1"), command(410, "PEXPIRE k1 1200")];
  const index = indexRound(runOf([...job, ...trace]).armRounds[0]!);
  expect(firstRenewalMsOf(index, holdsOf(index)[0]!)).toBe(400);
});
