// The process in which simulations run in virtual time.
import "../../postgres/real.ts";
import { registerEnvFileSecrets } from "../../core/env-files.ts";
import { serve } from "../process/serve.ts";
import { PROGRAM_ESCAPES } from "../scene/program-escapes.ts";

registerEnvFileSecrets(process.cwd());
await serve({ escapes: PROGRAM_ESCAPES, watches: "event" }, async () => {
  await (await import("../scene/loader.ts")).prepareLoader();
  (await import("./node-apis.ts")).simulateNodeApis();
  (await import("./process-globals.ts")).separateProcesses();
  return (await import("./runner.ts")).virtualRunner;
});
// What a run has left behind, such as a promise that is rejected after its end, means nothing.
process.on("uncaughtException", () => {}).on("unhandledRejection", () => {});
