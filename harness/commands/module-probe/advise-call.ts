import { dirname, join, parse, relative } from "node:path";
import { shellLiteral } from "../../core/config/option.ts";
import { WRAPPER_FILE_SUFFIX } from "../../lock/call/call.ts";
import type { ModuleExports } from "../../lock/call/project.ts";
import { suggestLockCall } from "../../lock/call/suggest/suggest-call.ts";
import { generateWrapperModule, WRAPPER_MODULE_CALL_OPTION } from "../../lock/call/suggest/wrapper.ts";
import type { ModuleProbe } from "../module-probe.ts";
import { createLockCallTester } from "./try-call.ts";
import { suggestMissingRedisVariables } from "./unset-variables.ts";

/**
 * Suggests how to test a lock module: a command with a verified `--call`, or else a wrapper template.
 * Empty if no export looks like a lock.
 */
export async function suggestLockCallOption(
  module: ModuleExports,
  path: string,
  stubPort: number,
  command: string,
): Promise<Pick<ModuleProbe, "advice" | "suggestion">> {
  // Ignore uncaught errors, because a wrongly guessed call may throw from a callback.
  process
    .removeAllListeners("uncaughtException")
    .removeAllListeners("unhandledRejection")
    .on("uncaughtException", () => {});
  const suggestion = await suggestLockCall(module, path, createLockCallTester(module, path, stubPort));
  if (!suggestion) return {};
  const { call, others = [], problem } = suggestion;
  const near = (file: string) => relative(process.cwd(), file).replace(/^(?!\.\.)/, "./");
  const commandFor = (file: string, text: string) =>
    `  ${command} --lock ${shellLiteral(near(file))} --call ${shellLiteral(text)}`;
  if (problem === undefined) {
    const commands = [call, ...others].map((one) => commandFor(path, shorten(one)));
    const advice = `${others.length > 0 ? "Each of these calls" : "This call"} acquired and released a key in a trial run:\n\n${commands.join("\n")}`;
    return { advice, suggestion: { call: shorten(call) } };
  }
  const variables = suggestMissingRedisVariables();
  const wrapper = join(dirname(path), parse(path).name + WRAPPER_FILE_SUFFIX);
  const advice = [
    `Holdfast tried ${shellLiteral(call)}, but ${problem}. ${variables ? `${variables}\n\nOtherwise save` : "Save"} this wrapper as ${near(wrapper)}, and correct its arguments:`,
    generateWrapperModule(call, module, path)
      .map((line) => `  ${line}`)
      .join("\n"),
    "Then run:",
    commandFor(wrapper, WRAPPER_MODULE_CALL_OPTION),
  ].join("\n\n");
  return { advice, suggestion };
}

/** Inlines a variable that is used once: `locks = new X(); locks.run()` becomes `new X().run()`. */
const shorten = (call: string): string => call.replace(/^(locks|mutex) = (new [^;]*); \1(\.[^;]*)$/, "$2$3");
