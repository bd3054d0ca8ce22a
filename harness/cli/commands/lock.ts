import { describeSweepPlan } from "../../../reports/summary/sweep.ts";
import { listEffectiveLockOptions, lockOptionTable, makeLockRequest } from "../../commands/lock/request.ts";
import { makeRequestWithoutRedis } from "../../commands/lock/without-redis.ts";
import { messageOf } from "../../core/errors.ts";
import { faultRegistry } from "../../faults/registry.ts";
import { describePlan } from "../../lock/plan/make-lock-plan.ts";
import { formatSkippedTests } from "../../results/lock-tests.ts";
import { serializePlan } from "../../results/store.ts";
import { defineCommand } from "../command.ts";

export const command = defineCommand({
  name: "lock",
  options: lockOptionTable,
  firstOptions: [
    "workers",
    "rate",
    "duration",
    "jobTime",
    "lock",
    "call",
    "ttl",
    "jitter",
    "pause",
    "clockOffset",
    "dryRun",
  ],
  firstExampleCount: 2,
  examples: [
    { command: "lock --workers 4 --rate 1200", does: "tests the default lock, in about a minute" },
    {
      command: "lock --ttl 500ms --job-time 'constant(3s)' --duration 15s",
      does: "shows how a lock fails when jobs outlast its TTL",
    },
    {
      command: "lock --jitter 50ms --pause 1s --clock-offset 1m --dry-run",
      does: "prints the plan with different settings for the default faults",
    },
    { command: "lock --job-time 5s-40s --sweep ttl", does: "finds the shortest safe TTL for jobs of 5 to 40 s" },
    { command: "lock --sweep rate", does: "finds the highest sustained rate, with and without the lock" },
    {
      command: "lock --faults 'redis-pause(at=1s, for=2s), worker-stop(on=grant, nth=3, for=1.5s)' --dry-run",
      does: "prints the plan for your own faults, without running it",
    },
  ],
  complete: (options, context) => listEffectiveLockOptions(options, { ...context, argv: [] }),
  async run({ options, file }, io) {
    const context = { cwd: io.cwd, argv: io.argv, file };
    const request = await makeLockRequest(options, context);
    for (const sentence of request.adjustments ?? []) io.progress.note(sentence);
    if (options.values.dryRun) {
      io.stdout(
        request.json ? serializePlan(request.plan) : `${describePlan(request.plan, faultRegistry, request.tests)}\n`,
      );
      // The JSON is exactly the plan that a run stores, so the skipped tests go to stderr.
      const skipped = formatSkippedTests(request.tests);
      if (request.json && skipped) io.stderr(`Skipped: ${skipped}.\n`);
      if (request.parts)
        io.stderr(
          `This long run is split into ${request.parts.count} parts with different seeds. This is the first.\n`,
        );
      if (request.sweep) io.stderr(`${describeSweepPlan(request.sweep)}\n`);
      return 0;
    }
    const { recordLockRun } = await import("../../commands/lock/run.ts");
    const { reportRun } = await import("../../commands/run.ts");
    const recorded = await recordLockRun(request, io).catch(async (error: unknown) => {
      const simulated = await makeRequestWithoutRedis(error, options, context);
      io.progress.note(`${messageOf(error)}\nThis run uses virtual time instead.`);
      return await recordLockRun(simulated, io);
    });
    return await reportRun(recorded, request, io);
  },
});
