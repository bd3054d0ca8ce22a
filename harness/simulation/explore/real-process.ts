import { RpcChannel } from "../../core/channel.ts";
import { startNodeChild } from "../../core/node-child.ts";
import { registerObservedSecrets } from "../../core/seen-secrets.ts";
import type { ScheduleRunResult } from "../../search/observed.ts";
import type { ProcessOwner } from "../process/simulation-process.ts";
import type { RealRunner } from "../real/entry.ts";
import type { RealScheduleRequest } from "../real/stage.ts";

/** Runs a schedule on real processes and a real Redis. */
export async function runOnRealStage(
  order: RealScheduleRequest,
  { supervisor, signal }: ProcessOwner,
): Promise<ScheduleRunResult> {
  signal.throwIfAborted();
  const { child, port } = startNodeChild("harness/simulation/real/entry.js", {
    name: "The process of the simulation",
    supervisor,
    signal,
    outputs: ["ignore"],
  });
  try {
    const observed = await new RpcChannel<RealRunner>(port, {}).call("run", order);
    registerObservedSecrets(observed.seenSecrets);
    return observed;
  } finally {
    if (child.pid !== undefined) child.kill("SIGKILL");
  }
}
