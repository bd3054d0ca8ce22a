import { expect, test } from "vitest";
import { prepareLockForSearch } from "../../../harness/commands/explore/explore.ts";
import { findMatrixLocks } from "../../../harness/commands/workloads.ts";
import { LOCK_SEARCH_FAULTS } from "../../../harness/contracts/command-fault.ts";
import { COMMAND_FAULTS, SEARCH_FAULTS } from "../../../harness/contracts/search-faults.ts";
import { randomStream } from "../../../harness/core/random-stream.ts";
import { faultNamed } from "../../../harness/faults/registry.ts";
import { contentionSchedule, targetedSchedules } from "../../../harness/lock/explore/aimed-schedules.ts";
import { serializeFault } from "../../../harness/lock/explore/faults.ts";
import { planOfSchedule } from "../../../harness/lock/explore/play.ts";
import { drawRandomFault, listApplicableFaults } from "../../../harness/lock/explore/random-schedules.ts";

test("a fault's description names only commands that the lock has sent", () => {
  const random = randomStream(1, "faults");
  const lock = { capabilities: { nodes: 1 }, commands: ["SET", "EVAL"] };
  const steps = Array.from(
    { length: 50 },
    () => serializeFault(drawRandomFault(random, "error-reply", 1, lock)).told,
  ).join(" ");
  expect(new Set(steps.match(/[A-Z]{3,}/g))).toEqual(new Set(lock.commands));
});

// The search would silently skip a schedule that has no valid plan.
test.each(["set-nx-renewing", "set-nx-fenced", "redlock"])(
  "every schedule that targets a command of the lock %s yields a valid plan, and together they use every applicable fault",
  async (name) => {
    const subject = await prepareLockForSearch((await findMatrixLocks([name], "."))[0]);
    const commands = [0, 1, 400, 2_520].map((atMs) => ({ name: atMs === 0 ? "SET" : "EVAL", atMs }));
    const aimed = [
      ...targetedSchedules({ worker: 1, commands, longestTtlMs: 0 }, contentionSchedule(subject.lock), subject.lock),
    ];
    const planned = aimed.flatMap((schedule) =>
      planOfSchedule(schedule, subject).rounds[0].faults.map((fault) => fault.name),
    );
    expect(planned).toContain("reset-after-apply");
    const general = COMMAND_FAULTS.filter((fault) => !SEARCH_FAULTS[fault].needs && !SEARCH_FAULTS[fault].isOptional);
    // redis-failover applies only to a single server, because Redlock's nodes have no replicas.
    expect(general.filter((fault) => !planned.includes(fault.split("(")[0]))).toEqual(
      name === "redlock" ? ["redis-failover"] : [],
    );
  },
);

test("--skip-faults accepts exactly the faults that the lock search injects, under their --faults names", () => {
  const drawn = [1, 5].flatMap((nodes) => listApplicableFaults({ capabilities: { nodes } }));
  expect(new Set(drawn)).toEqual(new Set(LOCK_SEARCH_FAULTS));
  expect(LOCK_SEARCH_FAULTS.map((name) => faultNamed(name)?.name)).toEqual(LOCK_SEARCH_FAULTS);
});
