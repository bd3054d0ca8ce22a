import { describe, expect, test } from "vitest";
import type { PlannedFault } from "../../harness/contracts/fault.ts";
import type { HistoryEvent } from "../../harness/contracts/history.ts";
import type { LockPlan } from "../../harness/contracts/lock-plan.ts";
import { judgeRun } from "../../harness/lock/judge-run.ts";
import { planFailureTrials } from "../../harness/lock/matrix/cell-plan.ts";
import {
  arrival,
  command,
  type ExecutionScript,
  execution,
  fault,
  milestone,
  planOf,
  ready,
} from "./checks/hand-written.ts";
import { lockOf, scenarioOf, workloads } from "./matrix/matrix-under-test.ts";

const late = scenarioOf("late", {
  premises: [{ check: "exclusion", class: "expired hold", why: "it is meant to be" }],
  reach: [{ name: "somebody worked", reached: ({ events }) => events.some(({ op }) => op === "effect") }],
});

const trials = planFailureTrials({ scenarios: [late], locks: [lockOf("set-nx")], seed: 1, rounds: 3 }, workloads);
const plan = { ...planOf(), trials };

/** `first` and `second` are two sequential executions on the same key. */
const first: ExecutionScript = {
  worker: 1,
  acquire: [11, 12, { token: "t1" }],
  effect: [100, 101],
  release: [104, 105],
};
const second: ExecutionScript = { worker: 2, job: "j2", acquire: [200, 201, { token: "t2" }], release: [300, 301] };

/** Builds an execution whose release finds that another worker owns the key. */
const releasesLate = (script: ExecutionScript): HistoryEvent[] =>
  execution(script).map((each) =>
    each.op === "release" && each.phase === "ok" ? { ...each, phase: "fail", outcome: "not-owner" } : each,
  );
const overdue = [
  ...releasesLate({ ...first, release: [1_500, 1_501] }),
  ...execution({ ...second, acquire: [1_100, 1_101, { token: "t2" }], release: [1_700, 1_701] }),
];

/** Worker 1's late release does not check the owner, and deletes the next holder's key. */
const deletesLate = [
  ...execution({ ...first, release: [1_500, 1_502] }),
  ...execution({ ...second, acquire: [1_100, 1_102, { token: "t2" }], release: [1_700, 1_702] }),
  command(11.5, "SET k1 t1 NX PX 1000"),
  command(1_101, "SET k1 t2 NX PX 1000", { by: "127.0.0.1:6000" }),
  command(1_501, "DEL k1"),
  command(1_701, "DEL k1", { by: "127.0.0.1:6000" }),
];

function judge(steps: readonly HistoryEvent[], { round = 4, given = plan as LockPlan } = {}) {
  const events: HistoryEvent[] = [milestone(0, "load-start"), ...steps, milestone(9_000, "healed")]
    .map((each) => ({ ...each, round }))
    .sort((a, b) => a.atNs - b.atNs);
  return judgeRun(
    { plan: given, armRounds: [{ arm: "set-nx", round, events }] },
    { scenarios: [late, { ...late, name: "own", premises: [] }] },
  );
}

test("each extra failure test is planned as a separate round for each lock that its scenario applies to", () => {
  const needy = scenarioOf("needy", { notApplicable: ({ name }) => (name === "a" ? "it is a" : undefined) });
  const locks = [lockOf("a"), lockOf("b")];
  const planned = planFailureTrials({ scenarios: [late, needy], locks, seed: 1, rounds: 3 }, workloads);
  expect(planned.map((trial) => [trial.scenario, trial.plan.arms[0]?.name, trial.plan.rounds[0]?.round])).toEqual([
    ["late", "a", 4],
    ["late", "b", 5],
    ["needy", "b", 6],
  ]);
});

describe("an extra failure test (trial) of a lock", () => {
  test("an extra failure test of a lock passes without findings, and counts lock takeovers", () => {
    const { findings, trials: judged } = judge([first, second].flatMap(execution));
    expect(findings).toEqual([]);
    expect(judged).toMatchObject([
      { scenario: "late", arm: "set-nx", verdict: "held", takeOvers: 1, outlivedLeases: 0 },
    ]);
  });

  test("an extra failure test counts a worker that outlives its lease, but does not report it as a violation", () => {
    const { findings, trials: judged } = judge(overdue);
    expect(findings).toEqual([]);
    expect(judged).toMatchObject([{ verdict: "held", outlivedLeases: 1, fenced: false }]);
  });

  test("two holders with valid leases in an extra failure test are a finding of the run, which names that test", () => {
    const { findings, trials: judged } = judge([
      ...releasesLate({ ...first, release: [250, 251] }),
      ...execution(second),
    ]);
    expect(findings[0]).toMatchObject({ check: "exclusion", class: "broken promise", arm: "set-nx" });
    expect(findings[0]?.message).toContain(`Found by the trial late: ${late.summary}.`);
    expect(judged).toMatchObject([{ verdict: "broke" }]);
  });

  test("an extra failure test of a lock fails if a worker deletes the next holder's key", () => {
    const { findings, trials: judged } = judge(deletesLate);
    expect(findings).toMatchObject([
      { check: "ownership", class: "deleted", message: expect.stringMatching(/^Worker 1 deleted worker 2's key /) },
    ]);
    expect(judged).toMatchObject([{ verdict: "broke" }]);
  });

  test("a non-renewing withLock is not blamed for a job that is longer than its lease", () => {
    const played = (forMs: number, steps = overdue) => {
      const arrivals = [{ job: "j1", key: "k1", atUs: 0, durationUs: forMs * 1_000 }];
      const trial = { ...trials[0]!.plan, rounds: [{ ...trials[0]!.plan.rounds[0]!, arrivals }] };
      return judge([ready(0, 1, { tellsLoss: false }), ...steps], {
        given: { ...plan, trials: [{ scenario: "own", plan: trial }] },
      });
    };
    expect(played(1_500)).toMatchObject({ findings: [], trials: [{ verdict: "held", outlivedLeases: 1 }] });
    // A lock that aborts its job when the lease expires can never finish a longer job, so only a short job counts as
    // lost.
    const ended = [...arrival("j1", 0, 1), ...execution({ worker: 1, deliver: 5, acquire: [6, 7], lost: 1_000 })];
    const neverDone = [...ended, milestone(8_000, "gave-up")];
    expect(played(1_500, neverDone).findings).toEqual([]);
    expect(played(100, neverDone).findings[0]).toMatchObject({ check: "lost work", class: "never executed" });
  });

  test("an extra failure test of a lock is unknown if its required situation did not occur", () => {
    const { trials: judged } = judge(execution(second));
    expect(judged).toMatchObject([
      { verdict: "unknown", doubt: "A situation that this test requires did not occur: somebody worked." },
    ]);
  });

  test("a job that outlives its lease is a violation in a lock run's main rounds, which use the TTL that the user configured", () => {
    const { findings, trials: judged } = judge(overdue, { round: 1 });
    expect(findings).toMatchObject([{ check: "exclusion", class: "expired hold" }]);
    expect(judged).toEqual([]);
  });
});

describe("a lock release that uses DEL without an owner check", () => {
  const deletesItsOwn = [...execution(first), command(11.5, "SET k1 t1 NX PX 1000"), command(104.5, "DEL k1")];

  test("a DEL without an owner check that did no harm is a warning, but the run cannot pass without the search", () => {
    const warned = { findings: [], doubts: [], warnings: [{ check: "ownership", class: "unguarded" }] };
    expect(judge(deletesItsOwn, { round: 1 })).toMatchObject(warned);
    const doubts = [{ property: "ownership", message: expect.stringContaining("Only the search in virtual time") }];
    expect(judge(deletesItsOwn)).toMatchObject({ ...warned, doubts, trials: [{ verdict: "held" }] });
  });

  test("a DEL without an owner check is a violation if it deleted another worker's lock", () => {
    const { findings, doubts } = judge(deletesLate, { round: 1 });
    expect(findings).toContainEqual(expect.objectContaining({ check: "ownership", class: "deleted" }));
    expect(doubts).toEqual([]);
  });
});

describe("a defect that was found in virtual time", () => {
  const stop = { name: "worker-stop", target: "worker:1" };
  const stopped = [fault(500, "inject", stop), fault(1_400, "heal", stop)];
  const [trial] = trials;
  const [round] = trial!.plan.rounds;
  const played = (tag: string, steps: readonly HistoryEvent[], faults: readonly PlannedFault[] = []) => {
    const searched = { ...trial!.plan, rounds: [{ ...round!, faults }] };
    const defect = { tag, title: "It broke" };
    return judge(steps, { given: { ...plan, trials: [{ scenario: "virtual-time", plan: searched, defect }] } });
  };
  const letsTwoIn = [...releasesLate({ ...first, release: [250, 251] }), ...execution(second)];

  test("a defect that was found in simulation is a finding if it also happens on real processes", () => {
    const { findings, trials: judged } = played("exclusion: broken promise", letsTwoIn);
    expect(findings[0]).toMatchObject({ check: "exclusion", class: "broken promise" });
    expect(findings[0]?.message).toMatch(/Found in virtual time, and then reproduced with real processes\.$/);
    expect(judged).toMatchObject([{ verdict: "broke", defect: { title: "It broke" } }]);
  });

  test("a defect that was found in simulation is not a violation if no lock could prevent it", () => {
    const outlived = played("exclusion: expired hold", [...stopped, ...overdue]);
    expect(outlived).toMatchObject({ findings: [], trials: [{ verdict: "held" }] });
  });

  test("replaying a simulated defect on real processes gives no verdict if one of its faults did not happen", () => {
    const kill: PlannedFault = {
      id: "f1",
      name: "worker-kill",
      targets: ["worker:1"],
      parameters: {},
      trigger: { kind: "at", atMs: 0 },
    };
    const doubt = "The fault worker-kill did not happen.";
    expect(played("ownership: deleted", execution(first), [kill]).trials).toMatchObject([
      { verdict: "unknown", doubt },
    ]);
  });
});

test("a renewing lock fails if its own TTL is shorter than a measured pause", () => {
  const stop = { name: "worker-stop", target: "worker:1", effects: { worker: "stopped" } };
  const renewing = [
    command(11, "SET k1 t1 NX PX 600"),
    command(300, "PEXPIRE k1 600", { worker: 1 }),
    fault(400, "inject", stop),
    fault(1_500, "heal", stop),
    command(1_100, "SET k1 t2 NX PX 600"),
    ...overdue,
  ];
  const own = ready(0, 1, { renewal: "auto", lease: "own" });
  const { findings } = judge([own, ...renewing], { round: 1 });
  expect(findings[0]).toMatchObject({ check: "exclusion", class: "expired hold" });
  expect(findings[0].inherent).toBeFalsy();
});

test("a queue's built-in lock is checked against the queue's lease instead of --ttl", () => {
  const classWith = (ttlMs: number | undefined) => {
    const given = { ...plan, ttlMs: 15_000, arms: plan.arms.map((arm) => ({ ...arm, ttlMs })) };
    return judge(overdue, { round: 1, given }).findings.find(({ check }) => check === "exclusion")?.class;
  };
  expect([classWith(undefined), classWith(1_000)]).toEqual(["broken promise", "expired hold"]);
});
