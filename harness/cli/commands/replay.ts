import { prepareReplayRun, replayOptionTable } from "../../commands/replay/request.ts";
import { reportRun } from "../../commands/run.ts";
import { defineCommand } from "../command.ts";
import { printPlan } from "../dry-run.ts";

export const command = defineCommand({
  name: "replay",
  positionals: [
    {
      name: "FILE",
      summary: "A plan.json, a counterexample, a defect, or the folder of a run. Default: the latest run",
    },
  ],
  options: replayOptionTable,
  examples: [
    { command: "replay", does: "runs the plan of the latest run again" },
    { command: "replay harness-results/latest/plan.json --dry-run", does: "shows a stored plan" },
    {
      command: "replay harness-results/latest/defect-1.json --real",
      does: "replays a failure that harness explore found, on a real Redis",
    },
  ],
  async run({ options, positionals: [named], file }, io) {
    const replay = await prepareReplayRun(options, named, { cwd: io.cwd, argv: io.argv, file });
    if (options.values.dryRun) {
      // A plan of a lock is text already.
      const text = replay.planText();
      if (text.startsWith("{")) printPlan(text, options.values.json, io);
      else io.stdout(text);
      return 0;
    }
    const recorded = await replay.record(io);
    const exitCode = await reportRun(recorded, replay.request, io);
    for (const remark of recorded.remarks ?? []) io.stderr(`\n${remark}\n`);
    return exitCode;
  },
});
