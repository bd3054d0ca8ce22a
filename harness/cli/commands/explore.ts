import { exploreTable, makeExploreRequest, recordExploreRun } from "../../api/explore/explore.ts";
import { reportRun } from "../../api/run.ts";
import { defineCommand } from "../command.ts";
import { printPlan } from "../dry-run.ts";

export const command = defineCommand({
  name: "explore",
  options: exploreTable,
  examples: [
    { command: "explore --lock ./my-lock.ts", does: "tests your lock for ten seconds" },
    { command: "explore --lock redlock-5 --time 1m", does: "tests a library for one minute" },
  ],
  async run({ options, file }, io) {
    const request = await makeExploreRequest(options, { cwd: io.cwd, argv: io.argv, file });
    const { subject, seed, budget } = request;
    if (options.values.dryRun) {
      printPlan(`${JSON.stringify({ lock: subject.lock.name, seed, ...budget }, null, 2)}\n`, request.json, io);
      return 0;
    }
    return await reportRun(await recordExploreRun(request, io), request, io);
  },
});
