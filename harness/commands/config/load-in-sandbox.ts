// A configuration file may import the application, so it is evaluated in a sandbox of its own, before the command's is
// planned.
import { type OptionSource, resolveOptions } from "../../core/config/option.ts";
import { sandboxOptions } from "../../sandbox/options.ts";
import type { CommandIo } from "../io.ts";
import { type ConfigEvaluator, type EvaluatedConfig, evaluateConfigModule } from "./config-file.ts";

export interface ConfigTask {
  path: string;
  shown: string;
}

export interface SandboxedConfig {
  contents: EvaluatedConfig;
  /** The variables that the file has set or removed, as `dotenv` does. */
  changed: Record<string, string | undefined>;
}

/** @param sources the flags and variables, whose sandbox options apply to the file too */
export function evaluateInSandbox(sources: readonly OptionSource[], io: CommandIo): ConfigEvaluator {
  return async (path, shown) => {
    const options = resolveOptions(sandboxOptions, sources);
    const { planSandbox } = await import("../sandboxed/plan.ts");
    const plan = planSandbox({ name: "config", options, positionals: [], context: { cwd: io.cwd, file: undefined } });
    if (!plan) return await evaluateConfigModule(path, shown);
    const { runInSandbox } = await import("../sandboxed/run.ts");
    const work = { ...plan, requiredPorts: [] };
    const task: ConfigTask = { path, shown };
    const { contents, changed } = await runInSandbox<SandboxedConfig>(
      "harness/commands/config/entry.js",
      task,
      work,
      io,
    );
    for (const [name, value] of Object.entries(changed))
      if (value === undefined) delete process.env[name];
      else process.env[name] = value;
    return contents;
  };
}
