// The process in which lock plans run in virtual time.
import { serve } from "../../simulation/process/serve.ts";

const load = async () => new (await import("./simulation-server.ts")).SimulationServer();
const { crashed } = await serve({ watches: "simulation" }, load);
process.on("uncaughtException", (error) => {
  // A running simulation handles uncaught exceptions with its own listener.
  if (process.listenerCount("uncaughtException") === 1) crashed(error);
});
