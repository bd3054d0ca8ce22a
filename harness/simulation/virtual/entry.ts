// The entry point of the child process that runs simulations in virtual time.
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
// Ignore errors that surface between runs, such as a promise that rejects after its schedule has ended.
process.on("uncaughtException", () => {}).on("unhandledRejection", () => {});
