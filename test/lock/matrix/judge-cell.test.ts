import { describe, expect, test } from "vitest";
import type { HistoryEvent } from "../../../harness/contracts/history.ts";
import type { Scenario } from "../../../harness/contracts/scenario.ts";
import { MAX_START_DELAY_MS, whyMachineTooBusy } from "../../../harness/lock/checks/as-planned.ts";
import { judgeMatrixCell } from "../../../harness/lock/matrix/judge-cell.ts";
import { armOf, type ExecutionScript, event, execution, type Line, planOf } from "../checks/hand-written.ts";
import { scenarioOf } from "./matrix-under-test.ts";

const plan = planOf({ arms: [armOf("set-nx", "lock")] });
const milestones: Line[] = [
  [0, "round", "info", { outcome: "load-start" }],
  [5_000, "round", "info", { outcome: "load-end" }],
  [5_001, "round", "info", { outcome: "healed" }],
  [5_002, "round", "info", { outcome: "drained" }],
];
const arrival = (job: string): Line[] => [
  [1, "arrive", "invoke", { job, key: "k1", detail: { plannedAtNs: 1e6 } }],
  [2, "arrive", "ok", { job, key: "k1" }],
];
const good: ExecutionScript = {
  worker: 1,
  deliver: 10,
  acquire: [11, 12, { token: "t1" }],
  effect: [100, 101],
  ack: [102, 103],
  release: [104, 105],
};
/**
 * Worker 2 acquires after the first holder's TTL of 1 s has expired, while that holder still believes that it has the
 * lock.
 */
const overlong: ExecutionScript[] = [
  { ...good, effect: [1_600, 1_601], ack: [1_602, 1_603], release: [1_604] },
  {
    ...good,
    worker: 2,
    job: "j2",
    acquire: [1_100, 1_101, { token: "t2" }],
    effect: [1_200, 1_201],
    ack: [1_202, 1_203],
    release: [1_204, 1_205],
  },
];

function judge(
  executions: readonly ExecutionScript[],
  { scenario = scenarioOf("s"), fenced = false, more = [] as Line[], jobs = ["j1", "j2"] } = {},
) {
  const lines = [...milestones, ...jobs.slice(0, executions.length || 1).flatMap(arrival), ...more];
  const events: HistoryEvent[] = [...lines.map((line) => event(line)), ...executions.flatMap(execution)];
  events.sort((a, b) => a.atNs - b.atNs);
  return judgeMatrixCell({ plan, scenario, armRounds: [{ arm: "set-nx", round: 1, events }], fenced, durationMs: 1 });
}

const reach = (reached: boolean): Scenario["reach"] => [{ name: "the sky fell", reached: () => reached }];

describe("the faults shown with a cell's findings", () => {
  const faulty = (name: string, target: string, [fromMs, toMs]: [number, number]): Line[] =>
    (["inject", "heal"] as const).map((action, index) => [
      index === 0 ? fromMs : toMs,
      "fault",
      "info",
      { detail: { id: name, name, target, params: {}, plannedAtMs: null, action } },
    ]);
  const more = [
    ...faulty("worker-stop", "worker:1", [200, 1_500]),
    ...faulty("latency", "client:1-node:1", [0, 10_000]),
  ];

  test("the faults shown in a lock-scenario test's timeline exclude those that last for nearly the whole round", () => {
    expect(judge(overlong, { more }).faults).toEqual([
      { name: "worker-stop", target: "worker:1", fromNs: 200e6, toNs: 1_500e6 },
    ]);
  });

  test("the faults shown in a lock-scenario test's timeline are omitted if there are no findings", () => {
    expect(judge([good], { more })).not.toHaveProperty("faults");
  });
});

describe("the verdict of a cell", () => {
  test("a lock passes a scenario (`held`) if the intended situation occurred without findings", () => {
    expect(judge([good], { scenario: scenarioOf("s", { reach: reach(true) }) })).toMatchObject({
      verdict: "held",
      checks: [],
      findings: [],
    });
  });

  test("a lock's verdict in a scenario is unknown, and never a pass, if the intended situation did not occur", () => {
    expect(judge([good], { scenario: scenarioOf("s", { reach: reach(false) }) })).toMatchObject({
      verdict: "unknown",
      reason: "A situation that this test requires did not occur: the sky fell.",
    });
  });

  test("a lock fails a scenario (`broke`) after a violation, even if the intended situation did not occur", () => {
    const outcome = judge(overlong, { scenario: scenarioOf("s", { reach: reach(false) }) });
    expect(outcome).toMatchObject({ verdict: "broke", checks: ["exclusion", "late effects"] });
    expect(outcome.reason).toMatch(
      /^Two workers held the same lock, because a lease had ended\. Worker 1 and worker 2 both held/,
    );
  });

  test("a lock's verdict in a scenario ignores failures that the scenario causes on purpose", () => {
    const premises = [
      { check: "exclusion", class: "expired hold", why: "on purpose" },
      { check: "late effects", class: "after the promise", why: "on purpose" },
    ];
    expect(judge(overlong, { scenario: scenarioOf("s", { premises }) }).verdict).toBe("held");
  });

  test("a lock's verdict in a scenario is `hung` if a call never returned, and all other findings follow from that", () => {
    const never: ExecutionScript = { worker: 1, deliver: 10 };
    const outcome = judge([never], {
      more: [
        [
          11,
          "acquire",
          "invoke",
          { worker: 1, incarnation: 1, job: "j1", key: "k1", attempt: 1, execution: "j1/1@1.1" },
        ],
        [9_000, "round", "info", { outcome: "gave-up" }],
      ],
    });
    expect(outcome).toMatchObject({ verdict: "hung", checks: ["hang", "lost work"] });
    expect(outcome.reason).toMatch(
      /^An acquire call did not return in time\. The acquire call by worker 1 on k1 .* its time limit is 6 s\.$/,
    );
  });

  test("a lock's verdict in a scenario is unknown if a fault could not be injected", () => {
    const failed: Line = [
      50,
      "fault",
      "info",
      { error: "no such node", detail: { name: "redis-kill", id: "f1", action: "inject" } },
    ];
    expect(judge([good], { more: [failed] })).toMatchObject({
      verdict: "unknown",
      reason: "The fault redis-kill could not be injected or healed: no such node.",
    });
  });
});

describe("detecting a busy machine", () => {
  const round = (lines: Line[]) => [
    { arm: "set-nx", round: 1, events: [...milestones, ...lines].map((line) => event(line)) },
  ];
  const fault = (atMs: number, plannedAtMs: number | null): Line => [
    atMs,
    "fault",
    "info",
    { detail: { name: "redis-pause", id: "f1", action: "inject", plannedAtMs } },
  ];

  test("the detection of an overloaded machine reports the fault or job that started with the longest delay", () => {
    expect(whyMachineTooBusy(round([fault(1_000 + MAX_START_DELAY_MS + 1, 1_000)]), plan)).toMatch(
      /redis-pause started 151 ms late/,
    );
    expect(
      whyMachineTooBusy(round([[900, "arrive", "invoke", { job: "j1", detail: { plannedAtNs: 100e6 } }]]), plan),
    ).toMatch(/j1 started 800 ms late/);
  });

  test("the detection of an overloaded machine reports a trace that was read late according to the server's clock", () => {
    const command = (atMs: number, serverMs: number): Line => [
      atMs,
      "trace",
      "info",
      { detail: { kind: "command", node: 1, serverMs: 1_700_000_000_000 + serverMs, command: "SET" } },
    ];
    expect(whyMachineTooBusy(round([command(100, 99), command(1_200, 400)]), plan)).toMatch(/read up to 798 ms late/);
    expect(whyMachineTooBusy(round([command(100, 99), command(500, 400)]), plan)).toBeUndefined();
  });

  test("the detection of an overloaded machine ignores faults that are only slightly late, planned for time 0, or triggered by an event", () => {
    expect(whyMachineTooBusy(round([fault(1_000 + MAX_START_DELAY_MS - 1, 1_000)]), plan)).toBeUndefined();
    expect(whyMachineTooBusy(round([fault(900, null)]), plan)).toBeUndefined();
    expect(whyMachineTooBusy(round([fault(900, 0)]), plan)).toBeUndefined();
  });
});
