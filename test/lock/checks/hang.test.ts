import { expect, test } from "vitest";
import type { HistoryEvent } from "../../../harness/contracts/history.ts";
import { connectionTrials } from "../../../workloads/matrix-cases/connections.ts";
import {
  attempt,
  checkNamed,
  command,
  event,
  execution,
  fault,
  milestone,
  ready,
  runOf,
  worker,
} from "./hand-written.ts";

const hang = checkNamed("hang");

// With a TTL of 1 s, a call's time limit is 6 s, unless the library declares its own.
const found = (events: HistoryEvent[]) => hang.check(runOf([...events, milestone(20_000, "gave-up")]));
const classes = (events: HistoryEvent[]) => found(events).map((finding) => finding.class);

test("an acquire that never returns, or exceeds its time limit, is a hang", () => {
  const [finding] = found(attempt(1, [1000]));
  expect(finding).toMatchObject({ class: "acquire", count: 1 });
  expect(finding?.message).toContain("had not returned after 19 s; its time limit is 6 s");
  expect(classes(attempt(1, [1000, 7000], { outcome: "failed" }))).toEqual([]);
  expect(classes(attempt(1, [1000, 7001], { outcome: "failed" }))).toEqual(["acquire"]);
});

test("a lock's declared budgetMs sets the time limit for its calls", () => {
  expect(classes([ready(0, 1, { budgetMs: 200 }), ...attempt(1, [1000, 1201])])).toEqual(["acquire"]);
  expect(classes([ready(0, 1, { budgetMs: 10_000 }), ...attempt(1, [1000, 9000])])).toEqual([]);
});

test.each([
  [6_000, []],
  [60_000, []],
  [80_000, ["acquire"]],
  [600_000, ["acquire"]],
])(
  "the connection failure scenarios report an acquire as hanging only if it clearly exceeds a Redis client's 60 s read timeout (%i ms)",
  (waitMs, expected) => {
    for (const trial of connectionTrials) {
      const outageMs = trial.name.startsWith("long-") ? 75_000 : 0;
      const events = attempt(1, [1000, 1000 + outageMs + waitMs], { outcome: "failed" });
      const run = runOf(events, { ownTimerMs: trial.plan({ isBridged: true }).ownTimerMs });
      expect(hang.check(run).map((finding) => finding.class)).toEqual(expected);
    }
  },
);

test("the time that an acquire waits for another holder does not count toward reporting it as hanging", () => {
  const holder = execution({ worker: 2, job: "h", acquire: [0, 10], release: [9000, 9010] });
  expect(classes([...holder, ...attempt(1, [100, 9100])])).toEqual([]);
  expect(classes([...holder, ...attempt(1, [100])])).toEqual(["acquire"]);
});

test("an acquire gets one more TTL before it counts as hanging if a rival's acquire had an unknown outcome, unless the rival hung too", () => {
  const within = attempt(2, [1000, 6500], { outcome: "indeterminate" });
  // The acquire takes 6.9 s, but the rival may have held the key for 1 s of that time.
  expect(classes([...attempt(1, [1000, 7900], { outcome: "failed" }), ...within])).toEqual([]);
  expect(classes([...attempt(1, [1000, 9100], { outcome: "failed" }), ...within])).toEqual(["acquire"]);
  const both = [...attempt(1, [1000]), ...attempt(2, [1100])];
  expect(found(both)[0]).toMatchObject({ class: "acquire", count: 2 });
  // Later acquires that are within their time limit do not excuse the hangs: they cannot have held the key before they
  // were called.
  const late = Array.from({ length: 20 }, (_, index) => attempt(index + 3, [15_000]));
  expect(found([...both, ...late.flat()])[0]).toMatchObject({ class: "acquire", count: 2 });
});

test("concurrent acquires that never return are reported as hanging, and not as waiting for each other", () => {
  const all = Array.from({ length: 20 }, (_, index) => attempt(index + 1, [1000 + index]));
  expect(found(all.flat())[0]).toMatchObject({ class: "acquire", count: 20 });
});

test("a pause of the calling worker does not count toward reporting a lock call as hanging, but a Redis pause does", () => {
  const during = (name: string, target: string) => [
    ...attempt(1, [1000, 8000]),
    fault(1500, "inject", { name, target }),
    fault(7500, "heal", { name, target }),
  ];
  expect(classes(during("worker-stop", "worker:1"))).toEqual([]);
  expect(classes(during("worker-stop", "worker:2"))).toEqual(["acquire"]);
  expect(classes(during("redis-pause", "node:1"))).toEqual(["acquire"]);
});

test("the hang check stops timing an unfinished lock call when its process dies", () => {
  expect(classes([...attempt(1, [1000]), worker(5000, "crashed", { worker: 1 })])).toEqual([]);
});

test.each([
  [1, "DELEX k1 IFEQ t1", "has no known cause"],
  [60, "DELEX k1 IFEQ t1", "keeps retrying: it sent 60 commands"],
  [60, "GET k1", "has no known cause"],
])("the diagnosis of a release that hangs after %d commands %s is that it %s", (length, text, cause) => {
  const [finding] = found([
    ...execution({ worker: 1, acquire: [0, 10], release: [100] }),
    fault(90, "inject", { name: "redis-pause", target: "node:1" }),
    fault(1_400, "heal", { name: "redis-pause", target: "node:1" }),
    ...Array.from({ length }, (_, index) => command(1_500 + 100 * index, text, { worker: 1 })),
  ]);
  expect(JSON.stringify(finding.diagnosis ?? "has no known cause")).toContain(cause);
});

test("release and extend calls are checked for hangs too", () => {
  const stuck = execution({ worker: 1, acquire: [0, 10], release: [100] });
  expect(classes(stuck)).toEqual(["release"]);
  const extending = event([50, "extend", "invoke", { worker: 1, incarnation: 1, key: "k1", execution: "j1/1@1.1" }]);
  expect(classes([...execution({ worker: 1, acquire: [0, 10], release: [100, 110] }), extending])).toEqual(["extend"]);
});
