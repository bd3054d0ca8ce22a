import { existsSync } from "node:fs";
import { resolve } from "node:path";
import { UsageError } from "../../core/errors.ts";
import { refuseLargeFile } from "../../core/text-file.ts";

export const scenarioError = (message: string): UsageError => new UsageError(message, { code: "BAD_SIMULATION" });

/**
 * Resolves the `--scenario` argument, which is `FILE` or `FILE#exportName`.
 * @throws UsageError if there is no such file
 */
export function findScenarioFile(written: string, cwd: string): { path: string; member: string | undefined } {
  const [, file = written, member] = /^(.+)#([\w$]+)$/.exec(written) ?? [];
  const path = resolve(cwd, file);
  refuseLargeFile(path);
  if (existsSync(path)) return { path, member };
  throw scenarioError(`--scenario ${written}: there is no file ${path}. \`harness init scenario\` writes an example.`);
}
