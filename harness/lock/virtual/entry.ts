// The process in which lock plans run in virtual time.
import { serve } from "../../simulation/process/serve.ts";

const load = async () => new (await import("./simulation-server.ts")).LockSimulationRpcHandler();
const { crashed } = await serve({ watches: "simulation" }, load);
process.on("uncaughtException", (error) => {
  // Report a crash only if this is the sole listener, because a running simulation adds its own to handle uncaught
  // exceptions.
  if (process.listenerCount("uncaughtException") === 1) crashed(error);
});
