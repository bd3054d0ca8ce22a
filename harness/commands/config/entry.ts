// Evaluates a configuration file inside a sandbox.
import { serveInSandbox } from "../sandboxed/inside.ts";
import { evaluateConfigModule } from "./config-file.ts";
import type { ConfigTask, SandboxedConfig } from "./load-in-sandbox.ts";

serveInSandbox(async ({ path, shown }: ConfigTask): Promise<SandboxedConfig> => {
  const before = { ...process.env };
  const contents = await evaluateConfigModule(path, shown);
  const names = Object.keys({ ...before, ...process.env }).filter((name) => before[name] !== process.env[name]);
  // An option's objects become JSON anyway, and a function could not be sent.
  return {
    contents: JSON.parse(JSON.stringify(contents)),
    changed: Object.fromEntries(names.map((name) => [name, process.env[name]])),
  };
});
