import { exploreOptionTable, makeExploreRequest, recordExploreRun } from "../../commands/explore/explore.ts";
import { reportRun } from "../../commands/run.ts";
import { prepareSimulations } from "../../commands/simulation/prepare.ts";
import { defineCommand } from "../command.ts";
import { printPlan } from "../dry-run.ts";

export const command = defineCommand({
  name: "explore",
  positionals: [
    {
      name: "FILE",
      summary:
        "Simulations: files, names of built-in ones, or folders and patterns with *.sim.* files. Without a file, the lock given by --lock is tested",
      many: true,
    },
  ],
  options: exploreOptionTable,
  examples: [
    { command: "explore --lock ./my-lock.ts", does: "tests your lock for ten seconds" },
    { command: "explore --lock redlock-5 --time 1m", does: "tests a library for one minute" },
    { command: "explore broken/rate-limiter", does: "finds the bug in a built-in simulation" },
  ],
  async run({ options, positionals, file }, io) {
    if (positionals.length > 0) {
      const context = { cwd: io.cwd, argv: io.argv, file };
      const { request, record, planText } = await prepareSimulations(positionals, options, context);
      if (!options.values.dryRun) return await reportRun(await record(io), request, io);
      printPlan(planText(), request.json, io);
      return 0;
    }
    const request = await makeExploreRequest(options, { cwd: io.cwd, argv: io.argv, file });
    const { subject, seed, budget } = request;
    if (options.values.dryRun) {
      printPlan(`${JSON.stringify({ lock: subject.lock.name, seed, ...budget }, null, 2)}\n`, request.json, io);
      return 0;
    }
    return await reportRun(await recordExploreRun(request, io), request, io);
  },
});
