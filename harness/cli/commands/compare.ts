import {
  compareOptionTable,
  makeCompareRequest,
  makeInterleavedCompareRequest,
} from "../../commands/compare/request.ts";
import { UsageError } from "../../core/errors.ts";
import { serializePlan } from "../../results/store.ts";
import { defineCommand } from "../command.ts";
import { printPlan } from "../dry-run.ts";

export const command = defineCommand({
  name: "compare",
  positionals: [
    {
      name: "BASE",
      summary:
        "A run's folder, a result.json, a report.html, or latest. With --run: a configuration file, options in quotes, or a build",
    },
    {
      name: "HEAD",
      summary:
        "The changed version, in the same form as the base. Default: the latest run. With three or more runs, the newest is judged against the others",
      many: true,
    },
  ],
  options: compareOptionTable,
  examples: [
    {
      command: "compare base/result.json latest",
      does: "compares two stored results; a new finding fails, and so does a slower lock",
    },
    {
      command:
        "compare --run '--lock set-nx' '--lock set-nx-fenced' --common '--rate 6000 --faults none --job-time constant(5ms)' --round 6s",
      does: "interleaves two locks, and reports whether the second is slower",
    },
    {
      command: "compare --run ../base . --common 'converge --crdt document' --round 1s --threshold schedules=5",
      does: "interleaves two builds of Holdfast, and fails if the fuzzer is more than 5% slower",
    },
    {
      command: "compare --calibrate '--rate 6000 --faults none' --round 1s",
      does: "measures this machine's noise",
    },
  ],
  async run({ options, positionals, file }, io) {
    const { values } = options;
    if (positionals.length === 0 && !values.calibrate)
      throw new UsageError(
        "harness compare needs BASE: a run's folder, a result.json or a report.html. With --run, BASE is a configuration file, a quoted list of options, or the folder of a Holdfast build.",
        {
          code: "MISSING_ARGUMENT",
        },
      );
    const context = { cwd: io.cwd, argv: io.argv, file };
    const { reportRun } = await import("../../commands/run.ts");
    if (values.run || values.calibrate) {
      const { runInterleavedComparison, buildComparisonPlan, validateBaseAndHeadPlans } = await import(
        "../../commands/compare/run.ts"
      );
      const turns = await makeInterleavedCompareRequest(options, positionals, context);
      if (values.dryRun) {
        await validateBaseAndHeadPlans(turns, io);
        printPlan(serializePlan(buildComparisonPlan(turns)), values.json, io);
        return 0;
      }
      return await reportRun(await runInterleavedComparison(turns, io), turns, io);
    }
    const { compareStoredResults } = await import("../../commands/compare/stored.ts");
    const request = await makeCompareRequest(options, positionals, context);
    if (values.dryRun) {
      const [base, head = "latest"] = request.sides;
      const plan = request.sides.length > 2 ? { runs: request.sides } : { base, head };
      printPlan(serializePlan(plan), values.json, io);
      return 0;
    }
    return await reportRun(await compareStoredResults(request, io), request, io);
  },
});
