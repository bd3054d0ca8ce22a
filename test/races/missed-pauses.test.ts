import { expect, test } from "vitest";
import { SERIALIZABLE } from "../../harness/contracts/app-scenario.ts";
import { Coverage } from "../../harness/races/search/coverage.ts";
import { makeTask } from "../../harness/races/search/schedules.ts";
import { PAUSE } from "../../harness/service/scenario/trial.ts";

const profiler = { outline: { name: "shop" }, idle: { kinds: ["server PING"] } };
const pauseAt = (command) =>
  makeTask(
    profiler,
    "itself",
    "interleaved",
    ["pay", "pay"],
    [{ name: PAUSE, at: { process: "server", command, nth: 1 } }],
  );

test.each([
  [["UPDATE"], ["PING", "PING"], true],
  [["UPDATE"], ["INSERT", "DELETE"], false],
  [[], ["PING"], false],
  [["PING"], ["UPDATE"], false],
])(
  "a race between two requests can count as tested if it missed a pause at a PING, but not at its writes (reached %j, missed %j: %s)",
  (hit, missed, expected) => {
    const coverage = new Coverage();
    const tasks = [...hit, ...missed].map(pauseAt);
    coverage.plan(tasks);
    for (const [index, task] of tasks.entries())
      coverage.noteRun(task, { struck: index < hit.length ? task.faults : [], outcome: { answers: [] } });
    expect(Object.values(coverage.listTried(SERIALIZABLE))).toEqual([expected]);
  },
);
