import { readFileSync, statSync } from "node:fs";
import { relative } from "node:path";
import { fileURLToPath } from "node:url";
import { z } from "zod";
import { findEnvFiles } from "../../core/env-files.ts";
import { tryOr } from "../../core/try-or.ts";
import { SERVER_DISPLAY_NAMES, type UserServerAddress } from "./own-servers.ts";

/** A guarded process's report of a blocked connection. `files` lists the user's modules that the process had loaded. */
export const blockedConnectionSchema = z.object({
  kind: z.enum(["postgres", "redis"]),
  endpoint: z.string(),
  stack: z.string(),
  files: z.array(z.string()),
});
type Refusal = z.infer<typeof blockedConnectionSchema>;

export const PRELOAD_FILE = "holdfast-guard.cjs";
const VARIABLES = { postgres: "DATABASE_URL", redis: "REDIS_URL" } as const;

/** Says which server a program tried to reach, from which line, and what to do. */
export function describeBlockedConnection(
  refusal: Refusal,
  addresses: readonly UserServerAddress[],
  cwd: string,
): string {
  const { kind, endpoint } = refusal;
  const labels = addresses.filter(({ endpoints }) => endpoints.includes(endpoint)).map(({ label }) => label);
  const caller = findCaller(refusal.stack);
  const written = labels.length === 0 && findWrittenAddress(refusal, cwd);
  return [
    `A program tried to connect to your own ${SERVER_DISPLAY_NAMES[kind]} at ${endpoint}${labels.length > 0 ? ` (${labels.join(", ")})` : ""}.`,
    "Holdfast blocked the connection and stopped the run.",
    caller && `The connection was opened at ${relative(cwd, caller)}.`,
    written && `The address may come from ${relative(cwd, written)}.`,
    labels.length > 0
      ? "Make the program read the address from its environment. Look for a hard-coded address, or for dotenv's `override` option."
      : `Make the program read the address from ${VARIABLES[kind]}.`,
    /^localhost:(5432|6379)$/.test(endpoint) &&
      "With `harness app --network private`, this address leads to the test server.",
  ]
    .filter(Boolean)
    .join(" ");
}

/** Finds the innermost `file:line` of the user's own code in a stack trace, or else that of a library. */
function findCaller(stack: string): string | undefined {
  const places = [...stack.matchAll(/(?:\(|at (?:async )?)((?:file:\/\/)?\/.+:\d+):\d+\)?$/gm)]
    .map(([, place = ""]) => (place.startsWith("file:") ? fileURLToPath(place) : place))
    .filter((place) => !place.includes(PRELOAD_FILE));
  return places.find((place) => !place.includes("/node_modules/")) ?? places[0];
}

/**
 * Searches the user's files for the blocked host (the port, for localhost). Tools such as knex connect with no user code on the
 * stack.
 */
function findWrittenAddress({ endpoint, files }: Refusal, cwd: string): string | undefined {
  const part = endpoint.replace(/^localhost:|:\d+$|\/\.s\.PGSQL\.\d+$/, "");
  for (const file of [...files, ...findEnvFiles(cwd).map(({ path }) => path)]) {
    if (file.endsWith(PRELOAD_FILE)) continue;
    const index = readLines(file).findIndex((line) => line.includes(part));
    if (index >= 0) return `${file}:${index + 1}`;
  }
  return undefined;
}

function readLines(file: string): string[] {
  // Ignore read errors, so that the blocked connection is still reported, without a source location.
  return tryOr(() => (statSync(file).isFile() ? readFileSync(file, "utf8").split("\n") : []), []);
}
