import { Channel, childProcessPort } from "../../core/channel.ts";
import { builtFile } from "../../core/folders.ts";
import { spawnOwned } from "../../core/supervisor/parent.ts";
import type { RealRunner } from "../real/entry.ts";
import type { RealOrder } from "../real/stage.ts";
import type { Observed } from "../scene/observed.ts";
import type { ProcessOwner } from "../simulation-process.ts";

/** Runs a schedule on real processes and a real Redis. */
export async function runOnRealStage(order: RealOrder, { supervisor, signal }: ProcessOwner): Promise<Observed> {
  signal.throwIfAborted();
  const child = spawnOwned(supervisor, process.execPath, [builtFile("harness/simulation/real/entry.js")], {
    stdio: ["ignore", "ignore", "ignore", "ipc"],
    serialization: "advanced",
  });
  const channel = new Channel<RealRunner>(childProcessPort(child, "The process of the simulation"), {});
  const abort = () => channel.close(signal.reason as Error);
  signal.addEventListener("abort", abort, { once: true });
  try {
    return await channel.call("run", order);
  } finally {
    signal.removeEventListener("abort", abort);
    if (child.pid !== undefined) child.kill("SIGKILL");
  }
}
