// Tells the user what the sandbox has refused, and which option allows it.
import { existsSync } from "node:fs";
import { isAbsolute, relative } from "node:path";
import { shellLiteral } from "../core/config/option.ts";
import { readLoadedVariables } from "../core/env-files.ts";
import type { SandboxSettings } from "./current.ts";
import { holdsNoData, isWithin } from "./guard/files.ts";
import { adviseOnNamespaces } from "./programs.ts";
import { isRunsPort } from "./record.ts";
import { choosePathToAllow, describeAttempt, findAllowingOption, type Refusal } from "./refusal.ts";

const CONNECTION_ERROR = /connection refused|ECONNREFUSED|(could not|couldn't|failed to|cannot|can't) connect/i;
const OUTSIDE_ERROR =
  /network is unreachable|failure in name resolution|name or service not known|could not translate host/i;
/** The error of a read-only mount, or of an overlay that cannot copy another user's file or rename a folder. */
const WRITE_ERROR = /read-only file system|value too large for defined data type|cross-device link/i;
/** How Python and Node, Ruby, Go and shells, and PHP name the path in such a line. */
const PATHS_IN_ERROR = [/['"‘](\/[^'"’]+)['"’]/, / - (\/[^\s:,)]+)/, /(?:^|\s)(\/[^\s:]+): [^/]*$/, /\((\/[^)]+)\): /];

/**
 * The kernel does not tell which writes it has refused. So for programs without the guard, read that from their error
 * messages.
 */
export function inferRefusedWrites(output: string, settings: SandboxSettings): Refusal[] {
  if (settings.files !== "layered" || !WRITE_ERROR.test(output)) return [];
  return output
    .split("\n")
    .filter((line) => WRITE_ERROR.test(line))
    .flatMap((line) => PATHS_IN_ERROR.map((pattern) => pattern.exec(line)?.[1]).find(Boolean) ?? [])
    .filter((target) => !holdsNoData(target))
    .map((target) => ({ action: "write", target }));
}

/**
 * Guesses from an error's text which connection was refused before the traps were set. A guess only explains a run that
 * has stopped.
 */
export function inferRefusedConnections(output: string, cwd: string, settings: SandboxSettings): Refusal[] {
  if (settings.network !== "private") return [];
  const variables = Object.values({ ...readLoadedVariables(cwd), ...process.env }).join(" ");
  const named = CONNECTION_ERROR.test(output) ? `${output} ${variables}` : "";
  const ports = settings.outsidePorts.filter(
    (port) => new RegExp(String.raw`(:|port[ =]|, )${port}\b`).test(named) && !isRunsPort(port, settings),
  );
  const targets = [
    ...ports.map((port) => `localhost:${port}`),
    ...(OUTSIDE_ERROR.test(output) ? ["an outside host"] : []),
  ];
  return targets.map((target) => ({ action: "connect", target }));
}

const MAX_EXPLAINED = 3;

export const shortenPath = (path: string, cwd: string): string =>
  isAbsolute(path) && isWithin(path, cwd) ? relative(cwd, path) || "./" : path;

/** One sentence pair for each of the first refusals. */
export function explainRefusals(refusals: readonly Refusal[], cwd: string, settings: SandboxSettings): string[] {
  const distinct = refusals.filter(({ target }, at) => refusals.findIndex((other) => other.target === target) === at);
  return distinct.slice(0, MAX_EXPLAINED).map((refusal) => {
    const { action, target, caller } = refusal;
    const attempt = describeAttempt({
      action,
      target: shortenPath(target, cwd),
      caller: caller && shortenPath(caller, cwd),
    });
    return `${attempt}, which the sandbox blocked. ${adviseOnRefusal(refusal, cwd, settings)}`;
  });
}

function adviseOnRefusal(refusal: Refusal, cwd: string, settings: SandboxSettings): string {
  const { action, target } = refusal;
  if (action === "mail") return "For this test, send the mail over SMTP.";
  if (action === "connect") return `If that is a test server, add ${findAllowingOption(refusal)}.`;
  if (action !== "write") return adviseOnNamespaces(settings.whyGuarded ?? "");
  const path = choosePathToAllow(target, settings);
  const option = findAllowingOption(refusal, shellLiteral(shortenPath(path, cwd)));
  return `To allow it, ${existsSync(path) ? "" : "create it and "}add ${option}.`;
}
