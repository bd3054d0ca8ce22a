import { exploreTable, makeExploreRequest, recordExploreRun } from "../../api/explore/explore.ts";
import { reportRun } from "../../api/run.ts";
import { makeSimulationRequest } from "../../api/simulation/request.ts";
import { recordSimulationRun } from "../../api/simulation/run.ts";
import { defineCommand } from "../command.ts";
import { printPlan } from "../dry-run.ts";

export const command = defineCommand({
  name: "explore",
  positionals: [
    { name: "FILE", summary: "A simulation: its file, or the name of a shipped one. Default: test --lock" },
  ],
  options: exploreTable,
  examples: [
    { command: "explore --lock ./my-lock.ts", does: "tests your lock for ten seconds" },
    { command: "explore --lock redlock-5 --time 1m", does: "tests a library for one minute" },
    { command: "explore broken/rate-limiter", does: "finds the bug in a shipped simulation" },
  ],
  async run({ options, positionals: [simulation], file }, io) {
    if (simulation !== undefined) {
      const request = await makeSimulationRequest(simulation, options, { cwd: io.cwd, argv: io.argv, file });
      if (!options.values.dryRun) return await reportRun(await recordSimulationRun(request, io), request, io);
      printPlan(`${JSON.stringify({ ...request.simulation, ...request.search }, null, 2)}\n`, request.json, io);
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
