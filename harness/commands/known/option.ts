import { existsSync } from "node:fs";
import { resolve } from "node:path";
import type { OptionTable, ResolvedOptions } from "../../core/config/option.ts";
import { UsageError } from "../../core/errors.ts";
import type { AcceptedFinding } from "../../results/known.ts";
import { KNOWN_FINDINGS_FILE } from "../config/common-options.ts";
import { type ConfigFile, resolveOptionPath } from "../config/config-file.ts";

/**
 * Loads the known findings, which do not fail a run, from the `--known` file or from the default file in the working
 * directory.
 * @throws UsageError
 */
export async function loadKnownFindings(
  { values, origins }: Pick<ResolvedOptions<OptionTable>, "values" | "origins">,
  context: { cwd: string; file: Pick<ConfigFile, "path"> | undefined },
): Promise<AcceptedFinding[]> {
  const named = values.known as string | undefined;
  if (named === "none") return [];
  const path =
    named === undefined ? resolve(context.cwd, KNOWN_FINDINGS_FILE) : resolveOptionPath(named, origins.known, context);
  // The YAML parser is slow to load, so import it only if the file exists.
  if (existsSync(path)) return (await import("./file.ts")).readKnownFindingsFile(path);
  if (named === undefined) return [];
  throw new UsageError(`--known ${named}: there is no file ${path}. \`harness accept --known ${named}\` writes it.`, {
    code: "NO_FILE",
  });
}
