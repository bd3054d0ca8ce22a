import { expect, test } from "vitest";
import { judgeLock } from "../../harness/lock/judge.ts";
import { attempt, event, execution, milestone, runOf } from "./checks/hand-written.ts";

const lateJob = event([900, "arrive", "invoke", { job: "late", detail: { plannedAtNs: 100e6 } }]);
const hangs = attempt(3, [1000]);
const twoHolders = [1, 2].flatMap((worker) =>
  execution({ worker, job: `j${worker}`, acquire: [100 * worker, 100 * worker + 10], release: [600, 610] }),
);

function stateOf(name, events) {
  const run = runOf([...events, milestone(20_000, "gave-up")]);
  return judgeLock(run, { scenario: { reach: [] } }).properties.find((property) => property.name === name).state;
}

test("timing-dependent violations become not tested if the machine was too busy", () => {
  expect(stateOf("progress", hangs)).toBe("violated");
  expect(stateOf("progress", [lateJob, ...hangs])).toBe("not tested");
});

test("two simultaneous holders with valid leases are a violation even on a busy machine", () => {
  expect(stateOf("mutual exclusion", [lateJob, ...twoHolders])).toBe("violated");
});
