import { storedRunOptions } from "../../commands/config/common-options.ts";
import { mergeResults, readMergeInputs } from "../../commands/merge/merge.ts";
import { resolveOutputOptions } from "../../commands/request.ts";
import { reportRun } from "../../commands/run.ts";
import { defineCommand } from "../command.ts";

export const command = defineCommand({
  name: "merge",
  positionals: [
    {
      name: "DIR",
      summary: "The run folders of all shards, or folders that contain them",
      required: true,
      many: true,
    },
  ],
  options: storedRunOptions,
  examples: [
    {
      command: "merge part-1 part-2 part-3",
      does: "merges three shards that ran with --shard 1/3 to 3/3 and the same --seed",
    },
    { command: "merge artifacts --reporter terminal,markdown", does: "merges all shards under a folder" },
  ],
  async run({ options, positionals, file }, io) {
    const inputs = readMergeInputs(positionals, io.cwd);
    const request = await resolveOutputOptions(options, { cwd: io.cwd, argv: io.argv, file });
    return await reportRun(await mergeResults(inputs, request, io), request, io);
  },
});
