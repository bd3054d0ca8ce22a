import { expect, test } from "vitest";
import { calmFacts, planTrouble } from "../../../../harness/app/trouble.ts";
import type { HistoryEvent } from "../../../../harness/contracts/history.ts";
import { randomStream } from "../../../../harness/core/random-stream.ts";
import { expandFaults, type PlanContext, readFaultPlan } from "../../../../harness/faults/plan-language/fault-plan.ts";
import { faultRegistry } from "../../../../harness/faults/registry.ts";

const event = (atMs: number, job: string, op: "trace" | "effect", detail = {}): HistoryEvent => ({
  atNs: atMs * 1e6,
  round: 1,
  arm: "app",
  op,
  phase: "ok",
  worker: 1,
  incarnation: 1,
  job,
  detail,
});
const take = (atMs: number, job: string, keys: string[], command = "LMOVE") =>
  event(atMs, job, "trace", { command, args: keys, keys, does: "moves", gets: true, atStart: false });

test("the reply to the command by which copies get their jobs comes late, whatever this command is", () => {
  const calm = calmFacts([
    ...[take(1, "1", ["mail[a]:waiting", "active:17"]), event(5, "1", "effect")],
    ...[take(6, "2", ["mail[a]:waiting", "active:18"]), event(9, "2", "effect")],
    ...[take(10, "3", ["late"], "ZPOPMIN"), event(15, "3", "effect")],
  ]);
  expect(calm.fetch).toEqual({ command: "LMOVE", key: "mail\\[a\\]:waiting" });
  const { faults } = planTrouble({ ...calm, jobs: 100 }, { workers: 3, ownsRedis: true });
  expect(faults).toContain('pause-between(command=LMOVE, key="mail\\\\[a\\\\]:waiting", on=effect#70, for=11s)');
  expect(planTrouble({ ...calm, fetch: null }, { workers: 3, ownsRedis: true }).faults).not.toContain("pause-between");
});

test("faults last longer than a lease, if it ends within the run", () => {
  const reasonFor = (leaseMs: number) => {
    const lock = { name: "lock:*", of: null, leaseMs, ofJobs: true, unguarded: false };
    const locks = [{ ...lock, granted: 9, refused: 0, extended: 0, released: 9 }];
    const calm = { jobs: 9, workedMs: 1_000, locks, leaseMs, recheckMs: 0, fetch: null, isLed: false };
    return planTrouble(calm, { workers: 3, ownsRedis: true }).reason;
  };
  expect(reasonFor(30_000)).toMatch(/ends after 30 s\. So a copy .* and Redis for 31 s\.$/);
  expect(reasonFor(3_600_000)).toMatch(/ends after 60 min\. The run does not wait so long\..* and Redis for 11 s\./);
});

test("with any number of copies and jobs, the faults do not get in each other's way", () => {
  for (const workers of [1, 2, 3, 7]) {
    for (const jobs of [1, 5, 100]) {
      for (const isLed of [false, true]) {
        const calm = { jobs, isLed, workedMs: 1_000, locks: [], leaseMs: null, recheckMs: 0, fetch: null };
        const { faults, lastsMs } = planTrouble(calm, { workers, ownsRedis: true });
        const context: PlanContext = {
          faults: faultRegistry,
          counts: { nodes: 1, workers, sentinels: 0 },
          roundMs: lastsMs,
          rounds: 1,
          topology: "single",
          refusesHarmfulFaults: true,
          hasForeignWorkers: true,
        };
        const planned = expandFaults(readFaultPlan({ name: "--faults", text: faults }, context), context, () =>
          randomStream(1, "faults"),
        );
        expect(planned.filter(({ name }) => name === "worker-kill").length).toBeGreaterThan(0);
      }
    }
  }
});

test("if one copy does all jobs, each copy gets the faults of the leader", () => {
  const effects = (workers: number[]) => workers.map((worker, at) => ({ ...event(at, `${at}`, "effect"), worker }));
  expect(calmFacts(effects([2, 2, 2, 2, 2, 2])).isLed).toBe(true);
  expect(calmFacts(effects([2, 2, 1, 2, 3, 2])).isLed).toBe(false);
  expect(calmFacts(effects([2, 2])).isLed).toBe(false);
});
