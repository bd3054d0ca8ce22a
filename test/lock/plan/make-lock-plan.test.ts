import { describe, expect, test } from "vitest";
import type { JobTime } from "../../../harness/contracts/lock-plan.ts";
import { resolveOptions } from "../../../harness/core/config/option.ts";
import { type PlanContext, readFaultPlan } from "../../../harness/faults/plan-language/fault-plan.ts";
import { formatFaults } from "../../../harness/faults/plan-language/parse.ts";
import { lockOptions } from "../../../harness/lock/options.ts";
import { lockName } from "../../../harness/lock/plan/lock-name.ts";
import {
  describePlan,
  formatPlannedFaults,
  type LockExperiment,
  listPlanCaveats,
  makeLockPlan,
} from "../../../harness/lock/plan/make-lock-plan.ts";
import { serializePlan } from "../../../harness/results/store.ts";
import { descriptions } from "../../faults/plan-language/descriptions.ts";

const faultContext: PlanContext = {
  faults: descriptions,
  topology: "single" as const,
  counts: { nodes: 1, workers: 4 },
  roundMs: 5_000,
  rounds: 3,
};
const ref = (name: string) => ({ name, path: `/dist/workloads/${name}.js` });

type Changes = Omit<Partial<LockExperiment>, "values"> & {
  values?: Partial<LockExperiment["values"]>;
  faultText?: string;
};

function experiment({ faultText = "article", values, ...changed }: Changes = {}): LockExperiment {
  const context = { ...faultContext, ...changed.faultContext };
  const defaults = resolveOptions(lockOptions, []).values;
  return {
    values: { ...defaults, ...values },
    seed: 7,
    ack: "inside",
    queue: ref("streams"),
    job: { ...ref("webhook"), time: defaults.jobTime as JobTime },
    locks: [{ ...ref("set-nx"), options: {} }],
    control: ref("none"),
    faults: readFaultPlan({ name: "--faults", text: faultText }, context),
    faultContext: context,
    ...changed,
  };
}

describe("the plan of a lock experiment", () => {
  test("a lock run's plan is byte-identical for the same seed, and differs for another", () => {
    const bytes = serializePlan(makeLockPlan(experiment()));
    expect(serializePlan(makeLockPlan(experiment()))).toBe(bytes);
    expect(serializePlan(makeLockPlan(experiment({ seed: 8 })))).not.toBe(bytes);
  });

  test("a lock run's plan is stored with one line per job arrival, and reads back unchanged", () => {
    for (const changed of [{}, { values: { rate: "max" as const }, faultText: "none" }]) {
      const plan = makeLockPlan(experiment(changed));
      expect(JSON.parse(serializePlan(plan))).toEqual(plan);
    }
    const lines = serializePlan(makeLockPlan(experiment())).split("\n");
    expect(lines).toContainEqual(
      expect.stringMatching(/^ {3}\{"job":"r1-j1","key":"billing:[\w:-]+:r1-j1","atUs":\d+,"durationUs":\d+\},$/),
    );
  });

  test("a lock run's plan lists the baselines before the locks, and runs each once per round in a balanced order", () => {
    const plan = makeLockPlan(experiment());
    expect(plan.arms.map(({ name, role, look }) => [name, role, look])).toEqual([
      ["none-literal", "control", false],
      ["none", "control", true],
      ["set-nx", "lock", true],
    ]);
    expect(plan.rounds.map(({ order }) => order)).toEqual([
      [0, 1, 2],
      [1, 2, 0],
      [2, 0, 1],
    ]);
  });

  test("a lock run's plan has only one no-lock baseline with --ack after, and no warning about that", () => {
    const plan = makeLockPlan(experiment({ ack: "after", values: { rounds: 4 } }));
    expect(plan.arms.map(({ name, look }) => [name, look])).toEqual([
      ["none", false],
      ["set-nx", false],
    ]);
    expect(plan.rounds.map(({ order }) => order)).toEqual([
      [0, 1],
      [1, 0],
      [0, 1],
      [1, 0],
    ]);
    expect(listPlanCaveats(plan)).toEqual([]);
  });

  test("a lock's display name includes its options", () => {
    const locks = [
      { ...ref("set-nx"), options: {} },
      { ...ref("set-nx"), options: { retries: 3, fast: true } },
    ];
    expect(makeLockPlan(experiment({ locks })).arms.map(({ name }) => name)).toEqual([
      "none-literal",
      "none",
      "set-nx",
      "set-nx(retries=3, fast=true)",
    ]);
  });

  test("a lock's display name omits its interpreter, and two locks that differ only in it are rejected", () => {
    const lockOf = (path, interpreter) => ({ name: "mine", path, options: { interpreter, renews: true } });
    const namesOf = (...locks) =>
      makeLockPlan(experiment({ locks }))
        .arms.slice(2)
        .map(({ name }) => name);
    expect(namesOf(lockOf("/mine.py", "/opt/python"), lockOf("/mine.js", "lua"))).toEqual([
      "mine(renews=true)",
      "mine(interpreter=lua, renews=true)",
    ]);
    expect(() => namesOf(lockOf("/mine.py", "python3"), lockOf("/mine.py", "pypy3"))).toThrow(
      "Two locks have the name mine(renews=true)",
    );
  });

  test("a lock run's plan draws job arrivals, durations and keys from separate random streams", () => {
    const plan = makeLockPlan(experiment());
    const arrivals = (changed: Parameters<typeof experiment>[0]) =>
      makeLockPlan(experiment(changed)).rounds.map((round) => round.arrivals);
    const base = plan.rounds.map((round) => round.arrivals);
    // Changing the faults, keys or job times leaves the rest of the plan unchanged.
    expect(arrivals({ faultText: "none" })).toEqual(base);
    expect(arrivals({ values: { workers: 8, ttl: 1 } })).toEqual(base);
    const constant = arrivals({ job: { ...ref("webhook"), time: { kind: "constant", ms: 3 } } });
    expect(constant.map((round) => round.map(({ atUs }) => atUs))).toEqual(
      base.map((round) => round.map(({ atUs }) => atUs)),
    );
    const keyed = arrivals({ values: { keys: 5 } });
    expect(keyed.map((round) => round.map(({ durationUs }) => durationUs))).toEqual(
      base.map((round) => round.map(({ durationUs }) => durationUs)),
    );
    expect(new Set(keyed.flat().map(({ key }) => key))).toEqual(new Set(["k1", "k2", "k3", "k4", "k5"].map(lockName)));
  });

  test("planned jobs arrive at the requested rate, in order and within the round, and have unique names", () => {
    const plan = makeLockPlan(experiment({ values: { rounds: 60 } }));
    const all = plan.rounds.flatMap(({ arrivals }) => arrivals);
    // 60 rounds of 5 s at 20 jobs/s give about 6,000 jobs. The seed is fixed, so the count is deterministic.
    expect(all.length).toBeGreaterThan(5_600);
    expect(all.length).toBeLessThan(6_400);
    expect(new Set(all.map(({ job }) => job)).size).toBe(all.length);
    for (const { arrivals } of plan.rounds) {
      const times = arrivals.map(({ atUs }) => atUs);
      expect(times).toEqual([...times].sort((a, b) => a - b));
      expect(Math.max(...times)).toBeLessThan(5_000_000);
      expect(times.every(Number.isInteger)).toBe(true);
    }
    // With the default job time, 5 to 8% of jobs exceed the 2 s visibility timeout, and none exceeds the 3 s maximum.
    const beyond = all.filter(({ durationUs }) => durationUs > 2_000_000).length / all.length;
    expect(beyond).toBeGreaterThan(0.05);
    expect(beyond).toBeLessThan(0.08);
    expect(Math.max(...all.map(({ durationUs }) => durationUs))).toBe(3_000_000);
  });

  test("a lock run's plan spaces constant arrivals evenly", () => {
    const [round] = makeLockPlan(experiment({ values: { arrivals: "constant" } })).rounds;
    expect(round?.arrivals).toHaveLength(100);
    expect(round?.arrivals.slice(0, 3).map(({ atUs }) => atUs)).toEqual([25_000, 75_000, 125_000]);
  });

  test("with --job-time recorded(FILE), job durations are drawn from the recorded values", () => {
    const time = { kind: "recorded" as const, valuesMs: [1, 20.5] };
    const [round] = makeLockPlan(experiment({ job: { ...ref("webhook"), time } })).rounds;
    expect(new Set(round?.arrivals.map(({ durationUs }) => durationUs))).toEqual(new Set([1_000, 20_500]));
  });

  test("a lock run's plan gives every default round a Redis pause, a worker pause beyond the visibility timeout, clock skew and jitter", () => {
    for (const { faults } of makeLockPlan(experiment()).rounds) {
      expect(faults.map(({ name }) => name).sort()).toEqual(["latency", "redis-pause", "worker-clock", "worker-stop"]);
      expect(faults.find(({ name }) => name === "redis-pause")?.forMs).toBe(2_000);
      expect(faults.find(({ name }) => name === "worker-stop")?.forMs).toBeGreaterThan(2_000);
    }
    expect(makeLockPlan(experiment()).profile).toBe("article");
    expect(makeLockPlan(experiment()).proxied).toBe(true);
  });

  test("--rate max plans only acquire-release loops, without a no-lock baseline, a job queue or a fault proxy", () => {
    const plan = makeLockPlan(experiment({ values: { rate: "max" }, faultText: "none" }));
    expect(plan.arms.map(({ name }) => name)).toEqual(["set-nx"]);
    expect(plan.rounds.every(({ arrivals }) => arrivals.length === 0)).toBe(true);
    expect(plan.load).toEqual({ kind: "max", inFlight: 16 });
    expect(plan.proxied).toBe(false);
  });

  test("jitter and pauses also affect the job queue, but the queue gets its own Redis if a fault would delete its jobs", () => {
    expect(makeLockPlan(experiment())).toMatchObject({ queueOn: "lock", faultsReachQueue: true });
    expect(makeLockPlan(experiment({ faultText: "redis-flush(at=1s)" })).queueOn).toBe("own");
    expect(makeLockPlan(experiment({ values: { queueOn: "own" } })).queueOn).toBe("own");
    expect(makeLockPlan(experiment({ faultText: "none" })).queueOn).toBe("lock");
    expect(
      makeLockPlan(experiment({ faultText: "none", faultContext: { ...faultContext, topology: "redlock" } })).queueOn,
    ).toBe("own");
  });

  test("faults also hit the job queue's Redis if the queue's own lock is under test, unless they would delete its jobs", () => {
    expect(makeLockPlan(experiment({ lockInQueue: true })).queueOn).toBe("lock");
    expect(makeLockPlan(experiment({ lockInQueue: true, faultText: "redis-flush(at=1s)" })).queueOn).toBe("own");
  });

  test("a lock run's plan is described as text, including each round's faults", () => {
    const plan = makeLockPlan(experiment());
    const text = describePlan(plan, descriptions);
    expect(text).toContain("1200/min, poisson, a key for each job");
    expect(text).toContain("round 2: none, set-nx, none-literal");
    const [round] = plan.rounds;
    const printed = formatFaults(round?.faults ?? [], descriptions);
    expect(text.replaceAll("\n  ", ", ")).toContain(printed);
    expect(formatPlannedFaults(plan, descriptions).split("\n")).toHaveLength(3);
    expect(formatPlannedFaults(makeLockPlan(experiment({ faultText: "none" })), descriptions)).toBe("none");
  });
});
