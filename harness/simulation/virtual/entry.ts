// The process in which simulations run in virtual time.
import { serve } from "../serve.ts";

const escapes = {
  allowed: /^(fetch|tls\.connect|https?\.(request|get)|http\.createServer)$/,
  advice: "Leave it out of the simulation, or test the program with `harness app`.",
};
await serve({ escapes, watches: "event" }, async () => {
  await (await import("../scene/loader.ts")).prepareLoader();
  (await import("./node-apis.ts")).simulateNodeApis();
  (await import("./files.ts")).simulateFiles();
  (await import("./process-globals.ts")).separateProcesses();
  return (await import("./runner.ts")).virtualRunner;
});
// What a run has left behind, such as a promise that is rejected after its end, means nothing.
process.on("uncaughtException", () => {}).on("unhandledRejection", () => {});
