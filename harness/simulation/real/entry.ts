// The entry point of the process that runs a simulation in real time. It has its own supervisor, which stops the
// processes that it starts.
import { parentProcessRpcPort, RpcChannel } from "../../core/channel.ts";
import { registerEnvFileSecrets } from "../../core/env-files.ts";
import { startSupervisor } from "../../core/supervisor/parent.ts";
import { asStage } from "./confine.ts";
import { type RealScheduleRequest, runReal } from "./stage.ts";

async function run(order: RealScheduleRequest) {
  registerEnvFileSecrets(process.cwd());
  const supervisor = await startSupervisor({ runId: `real-${process.pid}-${Date.now().toString(36)}` });
  return await runReal(order, supervisor).finally(() => supervisor.close());
}

export type RealRunner = { run: typeof run };

new RpcChannel<Record<never, never>, RealRunner>(parentProcessRpcPort(), { run: (order) => asStage(() => run(order)) });
process.on("disconnect", () => process.exit());
