import { convergeOptionTable } from "../../commands/config/option-tables.ts";
import { serializePlan } from "../../results/store.ts";
import { defineCommand } from "../command.ts";
import { printPlan } from "../dry-run.ts";

export const command = defineCommand({
  name: "converge",
  options: convergeOptionTable,
  firstOptions: ["crdt", "regions", "time", "schedules", "seed", "exhaustive", "emitTest", "out", "dryRun"],
  examples: [
    { command: "converge --crdt ./notes.replicas.mjs", does: "tests the sync code in your own file" },
    { command: "converge --regions 3", does: "tests the CRDT that comes with Holdfast, for ten seconds" },
    {
      command: "converge --crdt row-lww --schedules 200 --seed 7",
      does: "tests a data type that loses updates",
    },
    { command: "converge --crdt pn-counter --exhaustive --depth 3", does: "runs every schedule of up to three events" },
  ],
  async complete(options) {
    const { completeConvergeOptions } = await import("../../commands/converge/request.ts");
    return completeConvergeOptions(options);
  },
  async run({ options, file }, io) {
    const { makeConvergeRequest } = await import("../../commands/converge/request.ts");
    const request = await makeConvergeRequest(options, { cwd: io.cwd, argv: io.argv, file });
    if (options.values.dryRun) {
      printPlan(serializePlan(request.plan), request.json, io);
      return 0;
    }
    const { recordConvergeRun } = await import("../../commands/converge/run.ts");
    const { reportRun } = await import("../../commands/run.ts");
    return await reportRun(await recordConvergeRun(request, io, { ownsProcess: true }), request, io);
  },
});
