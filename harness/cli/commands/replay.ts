import { relative, resolve } from "node:path";
import { commonOptions } from "../../api/config/common-options.ts";
import { pathOf } from "../../api/config/config-file.ts";
import {
  aboutDefect,
  allowFaultsOnExternal,
  defectOf,
  emitTest,
  isConvergePlan,
  isCounterexample,
  outcomeOf,
  planPath,
  readConvergePlan,
  readLockPlan,
  real,
  redis,
  redisBin,
  replayCounterexample,
  runtime,
  virtual,
} from "../../api/replay/replay.ts";
import { outputRequest } from "../../api/request.ts";
import { reportRun } from "../../api/run.ts";
import { checkTestFile } from "../../converge/replay-file.ts";
import { shellQuote } from "../../core/config/option.ts";
import { impossible } from "../../core/errors.ts";
import { faultRegistry } from "../../faults/registry.ts";
import { describePlan } from "../../lock/plan/make-lock-plan.ts";
import type { LockResult } from "../../results/lock-schema.ts";
import { serializePlan } from "../../results/store.ts";
import { defineCommand } from "../command.ts";

export const command = defineCommand({
  name: "replay",
  positionals: [
    {
      name: "FILE",
      summary: "A plan.json, a counterexample, a defect, or the folder of a run. Default: the latest run",
    },
  ],
  options: { redis, redisBin, runtime, allowFaultsOnExternal, virtual, real, emitTest, ...commonOptions },
  examples: [
    { command: "replay", does: "runs the plan of the latest run again" },
    { command: "replay harness-results/latest/plan.json --dry-run", does: "shows a stored plan" },
    {
      command: "replay harness-results/latest/defect-1.json --real",
      does: "runs a defect of harness explore on a real Redis",
    },
  ],
  async run({ options, positionals: [named], file }, io) {
    const { values, origins } = options;
    const context = { cwd: io.cwd, argv: io.argv, file };
    const output = await outputRequest(options, context);
    const converge = { ...output, emitTest: pathOf(values.emitTest, origins.emitTest, context) };
    checkTestFile(converge.emitTest);
    if (values.real && values.virtual) throw impossible("--real and --virtual exclude each other: give one.");
    const counterexample = named !== undefined && isCounterexample(resolve(io.cwd, named)) ? named : undefined;
    const path = counterexample === undefined ? planPath(named, io.cwd) : resolve(io.cwd, counterexample);
    const defect = defectOf(path);
    if (values.real && !defect) {
      throw impossible(
        `--real needs a defect of harness explore in the folder of its run, such as harness-results/latest/defect-1.json. ${path} is not one. Without --real, a plan runs on real processes, too.`,
      );
    }
    if (counterexample !== undefined) return await replayCounterexample(counterexample, converge, values.dryRun, io);
    const replay = `npx harness replay ${shellQuote(relative(io.cwd, path) || path)}`;
    if (isConvergePlan(path)) {
      const plan = readConvergePlan(path);
      if (values.dryRun) {
        io.stdout(serializePlan(plan));
        return 0;
      }
      const { runConvergeCommand } = await import("../../api/converge/run.ts");
      return await runConvergeCommand(
        { ...converge, plan, replay, config: { plan: path, seed: String(plan.seed) } },
        io,
      );
    }
    const plan = await readLockPlan(path, values);
    if (values.dryRun) {
      io.stdout(values.json ? serializePlan(plan) : `${describePlan(plan, faultRegistry)}\n`);
      return 0;
    }
    const { recordLockRun } = await import("../../api/lock/run.ts");
    const request = {
      ...output,
      plan,
      replay: values.virtual ? `${replay} --virtual` : values.real ? `${replay} --real` : replay,
      config: { plan: path, seed: String(plan.seed) },
      virtual: values.virtual,
      ownLocks: [],
      externalServers: values.redis,
      redisBin: pathOf(values.redisBin, origins.redisBin, context),
      runtime: values.runtime,
      amend: defect && ((result: LockResult) => aboutDefect(result, defect)),
    };
    const recorded = await recordLockRun(request, io);
    const exitCode = await reportRun(recorded, request, io);
    if (defect && recorded.result.status !== "interrupted")
      io.stderr(`\n${outcomeOf(defect, recorded.result, plan)}\n`);
    if (defect?.inherent) io.stderr(`\nThis is a limit of leases, and \`harness explore\` does not count it.\n`);
    return exitCode;
  },
});
