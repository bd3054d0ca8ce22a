import { describe, expect, test } from "vitest";
import { knownScenarios } from "../../../workloads/matrix-cases/registry.ts";
import { attempt, during, execution, planOf, sent } from "../checks/hand-written.ts";

function isReached(scenario, condition, events) {
  const { reach } = knownScenarios.find(({ name }) => name === scenario);
  const round = { arm: "any", round: 1, events: events.toSorted((a, b) => a.atNs - b.atNs) };
  return reach.find(({ name }) => name.includes(condition)).reached(round, planOf());
}
const hit = (worker, atMs) => ({ source: `client:${worker}`, atNs: atMs * 1e6 });
const holder = execution({ worker: 1, job: "held", acquire: [0, 10], release: [20_000, 20_010] });

describe("a lock scenario counts as tested only if its fault hit the intended call", () => {
  test.each([
    ["a command of the rival", [hit(2, 410)], true],
    ["no command", [], false],
    ["a command of another worker", [hit(1, 410)], false],
    ["a command that the rival sent after its acquire", [hit(2, 500)], false],
  ])(
    "the lost-reply scenario requires a hit on the second worker's acquire (the fault hits %s)",
    (_, hits, expected) => {
      const events = [...holder, ...attempt(2, [400, 420]), ...during("reset-after-apply", "", 150, 1_650, { hits })];
      expect(isReached("lost-reply", "hit an acquire", events)).toBe(expected);
    },
  );

  test.each([
    ["a renewal", [hit(1, 200)], true],
    ["no command", [], false],
    ["only the release", [hit(1, 1_805)], false],
    ["unknown commands, in the history of an earlier release", undefined, true],
  ])("the lost-renewals scenario requires a hit on a renewal (the fault hits %s)", (_, hits, expected) => {
    const held = execution({ worker: 1, acquire: [0, 10], release: [1_800, 1_810] });
    const events = [...held, ...during("error-reply", "client:1", 30, 1_930, { hits })];
    expect(isReached("lost-renewals", "hit a renewal", events)).toBe(expected);
  });

  test.each([
    ["a script that was hit", "EVALSHA sha 1 k1", 300, [hit(1, 300)], true],
    ["a script that was sent after the fault", "EVALSHA sha 1 k1", 1_200, [], false],
    ["no script", "WATCH k1", 300, [], true],
  ])(
    "the failed-release scenario requires a hit on the release's Lua script, if there is one (the release uses %s)",
    (_, command, atMs, hits, expected) => {
      const events = [
        ...execution({ worker: 1, acquire: [0, 10], release: [210, 1_300] }),
        sent(1, atMs, command),
        ...during("reset-after-apply", "client:1", 10, 1_010, { hits }),
      ];
      expect(isReached("failed-release", "script", events)).toBe(expected);
    },
  );
});

test.each([
  ["fails during the outage", [1_600, 1_610], true],
  ["waits 5 s for its end", [400, 5_410], true],
  ["waits 50 ms for its end", [5_350, 5_410], false],
  ["began before it, and may have got its reply", [140, 160], false],
])(
  "the connection-refused scenario counts only acquires that the outage affected: one that %s",
  (_, times, expected) => {
    const events = [...holder, ...attempt(2, times), ...during("refuse", "node:1", 150, 5_400)];
    expect(isReached("connection-refused", "hit an acquire", events)).toBe(expected);
  },
);

test.each([
  ["waits for a renewal whose reply is held back", 11_200, true],
  ["returns although the renewal still waits", 720, false],
])("the reply-timeout scenario counts only releases that the fault delayed: one that %s", (_, endMs, expected) => {
  const held = execution({ worker: 1, acquire: [0, 10], release: [710, endMs] });
  const events = [...held, ...during("pause-between", "", 150, 11_150, { hits: [hit(1, 200)] })];
  expect(isReached("reply-timeout", "hit a release", events)).toBe(expected);
});
