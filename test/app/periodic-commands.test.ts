import { expect, test } from "vitest";
import { trackPeriodicCommands } from "../../harness/jobs/infer/periodic-commands.ts";

const roles = [
  { name: "worker", command: ["w"], processes: 2 },
  { name: "cron", command: ["c"], processes: 1 },
];

/** Feeds requests, each written as `ms worker kind`, to the tracker of periodic commands. */
function watch(requests, incarnations = {}) {
  let nowMs = 0;
  const current = {};
  const commands = trackPeriodicCommands(
    { roles, workers: 3 },
    () => nowMs * 1e6,
    (worker) => current[worker] ?? 1,
  );
  for (const [ms, worker, kind] of requests.split(", ").map((one) => one.split(" "))) {
    nowMs = Number(ms);
    commands.note({ worker: Number(worker), commands: kind.split("+").map((name) => ({ name, keys: [] })) });
  }
  Object.assign(current, incarnations);
  return commands;
}

test.for([
  ["0 1 poll, 400 1 poll, 1000 1 poll", [["poll", 600]]],
  ["0 1 poll, 1000 1 poll", []],
  ["0 1 poll, 1000 1 poll, 6001 1 poll", []],
  ["0 1 load, 10 1 load, 999 1 load", []],
  ["0 1 poll, 500 2 poll, 1000 3 poll", []],
])("a command counts as periodic only if one worker repeats it steadily: %s", ([requests, periods]) => {
  expect([...watch(requests).measurePeriods()]).toEqual(periods);
});

test.for([
  ["all go on", "200 1 poll, 200 2 poll, 200 1 claim, 200 3 tick", {}, []],
  ["a role falls silent", "200 1 poll, 200 2 poll, 200 1 claim", {}, ["3 tick"]],
  ["a standby falls silent", "200 1 poll, 200 1 claim, 200 3 tick", {}, ["2 poll"]],
  ["a timer ends in all", "200 1 poll, 200 2 poll, 200 3 tick", {}, ["1 claim"]],
  ["another of the role takes it over", "200 1 poll, 200 2 claim, 200 3 tick", {}, []],
  ["a transaction has other parts", "200 1 poll+claim, 200 2 poll+poll, 200 3 tick", {}, []],
  ["the process was replaced", "200 1 poll, 200 2 poll, 200 1 claim", { 3: 2 }, []],
])(
  "a worker is reported only if its periodic command has really stopped after a fault: %s",
  ([, after, incarnations, stopped]) => {
    const kinds = new Map(["poll", "claim", "tick"].map((kind) => [kind, 1_000]));
    const commands = watch(`0 1 once, 0 1 poll, 0 2 poll, 0 1 claim, 0 3 tick, ${after}`, incarnations);
    expect(commands.findStopped(kinds, 100e6).map(({ worker, kind }) => `${worker} ${kind}`)).toEqual(stopped);
  },
);
