// Tells the user what the sandbox has refused, and which option allows it.
import { existsSync, readFileSync } from "node:fs";
import { dirname, isAbsolute, join, relative } from "node:path";
import { z } from "zod";
import { readLoadedVariables } from "../core/env-files.ts";
import { tryOr } from "../core/try-or.ts";
import { SANDBOX_FILES, type SandboxSettings } from "./current.ts";
import { isWithin } from "./guard/files.ts";
import { adviseOnNamespaces } from "./programs.ts";
import { describeAttempt, findAllowingOption, type Refusal } from "./refusal.ts";

const refusalSchema = z.object({
  action: z.enum(["connect", "write", "start", "load"]),
  target: z.string(),
  caller: z.string().optional(),
  server: z.enum(["postgres", "redis"]).optional(),
});

const isRunsPort = (port: string, { folder }: SandboxSettings): boolean =>
  existsSync(join(folder, SANDBOX_FILES.ports, port));

/** What the guard has recorded, apart from connections to a server of the run that had not started yet. */
export function readRefusals(settings: SandboxSettings): Refusal[] {
  const text = tryOr(() => readFileSync(join(settings.folder, SANDBOX_FILES.refusals), "utf8"), "");
  return [...new Set(text.match(/^.+\n/gm))]
    .map((line) => refusalSchema.parse(JSON.parse(line)))
    .filter(({ target }) => !(target.startsWith("localhost:") && isRunsPort(target.split(":")[1]!, settings)));
}

const CONNECTION_ERROR = /connection refused|ECONNREFUSED|(could not|couldn't|failed to|cannot|can't) connect/i;
const OUTSIDE_ERROR =
  /network is unreachable|failure in name resolution|name or service not known|could not translate host/i;
/** A path and the error of a read-only mount, or of an overlay that cannot copy another user's file or rename a folder, in either order. */
const WRITE_ERROR =
  /^(?=.*(?:read-only file system|EOVERFLOW|value too large for defined|cross-device link)).*?(?:['"]| - |: )(\/[^'":\n]+)/gim;

/** The kernel does not tell what a namespace has refused. So for programs without the guard, read it from their error messages. */
export function inferRefusals(output: string, cwd: string, settings: SandboxSettings): Refusal[] {
  if (settings.files !== "layered") return [];
  const writes = [...output.matchAll(WRITE_ERROR)].map(([, target = ""]): Refusal => ({ action: "write", target }));
  if (settings.network !== "private") return writes;
  const variables = Object.values({ ...readLoadedVariables(cwd), ...process.env }).join(" ");
  const named = CONNECTION_ERROR.test(output) ? `${output} ${variables}` : "";
  const ports = listListeningPorts().filter(
    (port) => new RegExp(String.raw`(:|port[ =]|, )${port}\b`).test(named) && !isRunsPort(port, settings),
  );
  const targets = [
    ...ports.map((port) => `localhost:${port}`),
    ...(OUTSIDE_ERROR.test(output) ? ["an outside host"] : []),
  ];
  return [...writes, ...targets.map((target): Refusal => ({ action: "connect", target }))];
}

function listListeningPorts(): string[] {
  const table = ["tcp", "tcp6"].map((name) => tryOr(() => readFileSync(`/proc/net/${name}`, "utf8"), "")).join("");
  return [...table.matchAll(/:([\dA-F]{4}) [\dA-F]+:0000 0A /g)].map(([, port]) => String(Number.parseInt(port!, 16)));
}

const MAX_EXPLAINED = 3;

export const shortenPath = (path: string, cwd: string): string =>
  isAbsolute(path) && isWithin(path, cwd) ? relative(cwd, path) || "./" : path;

/** One sentence pair for each of the first refusals. */
export function explainRefusals(refusals: readonly Refusal[], cwd: string, { whyGuarded }: SandboxSettings): string[] {
  const distinct = refusals.filter(({ target }, at) => refusals.findIndex((other) => other.target === target) === at);
  return distinct.slice(0, MAX_EXPLAINED).map((refusal) => {
    const { action, target, caller } = refusal;
    const attempt = describeAttempt({
      action,
      target: shortenPath(target, cwd),
      caller: caller && shortenPath(caller, cwd),
    });
    const remedy =
      whyGuarded !== undefined && (action === "start" || action === "load")
        ? adviseOnNamespaces(whyGuarded)
        : `${action === "connect" ? "If that is a test server" : "To allow it"}, add ${findAllowingOption(refusal, shortenPath(dirname(target), cwd))}.`;
    return `${attempt}, which the sandbox blocked. ${remedy}`;
  });
}
