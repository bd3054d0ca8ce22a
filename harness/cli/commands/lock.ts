import { lockOptionTable } from "../../commands/config/option-tables.ts";
import { messageOf } from "../../core/errors.ts";
import { defineCommand } from "../command.ts";

export const command = defineCommand({
  name: "lock",
  options: lockOptionTable,
  firstOptions: [
    "workers",
    "rate",
    "duration",
    "lock",
    "call",
    "ttl",
    "jitter",
    "pause",
    "clockOffset",
    "assert",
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
  async complete(options, context) {
    const { listEffectiveLockOptions } = await import("../../commands/lock/request.ts");
    return listEffectiveLockOptions(options, { ...context, argv: [] });
  },
  async run({ options, file }, io) {
    const context = { cwd: io.cwd, argv: io.argv, file };
    const { makeLockRequest } = await import("../../commands/lock/request.ts");
    const request = await makeLockRequest(options, context);
    for (const sentence of request.adjustments ?? []) io.progress.note(sentence);
    if (options.values.dryRun) {
      const { printLockPlan } = await import("../lock-plan.ts");
      await printLockPlan(request, io);
      return 0;
    }
    const { recordLockRun } = await import("../../commands/lock/run.ts");
    const { reportRun } = await import("../../commands/run.ts");
    const recorded = await recordLockRun(request, io).catch(async (error: unknown) => {
      const { makeRequestWithoutRedis } = await import("../../commands/lock/without-redis.ts");
      const simulated = await makeRequestWithoutRedis(error, options, context);
      io.progress.note(`${messageOf(error)}\nThis run uses virtual time instead.`);
      return await recordLockRun(simulated, io);
    });
    return await reportRun(recorded, request, io);
  },
});
