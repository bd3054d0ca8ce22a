import { describeMatrix, makeMatrixRequest, matrixOptionTable, recordMatrixRun } from "../../commands/matrix/matrix.ts";
import { reportRun } from "../../commands/run.ts";
import { serializePlan } from "../../results/store.ts";
import { defineCommand } from "../command.ts";

export const command = defineCommand({
  name: "matrix",
  options: matrixOptionTable,
  examples: [
    { command: "matrix --lock set-nx --lock redlock-5", does: "tests two locks in every case that applies to them" },
    {
      command: "matrix --lock set-nx --lock set-nx-fenced --scenario slow-job --scenario pause-after-grant",
      does: "shows what a fencing token prevents",
    },
    { command: "matrix --self-test", does: "tests Holdfast's own checks with broken and correct locks" },
    { command: "matrix --resume harness-results/latest", does: "runs the remaining tests of an interrupted matrix" },
  ],
  async run({ options, file }, io) {
    const request = await makeMatrixRequest(options, { cwd: io.cwd, argv: io.argv, file });
    if (options.values.dryRun) {
      io.stdout(request.json ? serializePlan(request.plan) : describeMatrix(request, io.width));
      return 0;
    }
    return await reportRun(await recordMatrixRun(request, io), request, io);
  },
});
