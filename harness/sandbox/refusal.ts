// What the sandbox has refused, and how a message says so. The guard includes this file, so it imports no library.
import { dirname } from "node:path";
import type { SandboxSettings } from "./current.ts";
import type { ServerKind } from "./servers/addresses.ts";

export interface Refusal {
  action: "connect" | "write" | "start" | "load" | "mail";
  /** An endpoint (`host:port`), a path, or a program. */
  target: string;
  /** The script of the process, with the line that made the call if that is known. */
  caller?: string | undefined;
  /** Set if the target is known to be a Redis or PostgreSQL server. */
  server?: ServerKind | undefined;
}

/** The user's servers, which the guard refuses even with `--network host`. */
export interface ProtectedServers {
  kinds: readonly ServerKind[];
  endpoints: Readonly<Record<string, ServerKind>>;
}

const VERBS = {
  connect: "connect to",
  write: "change",
  start: "start",
  load: "load the native module",
  mail: "send mail with",
} as const;

export const describeAttempt = ({ action, target, caller = "Your code" }: Refusal): string =>
  `${caller} tried to ${VERBS[action]} ${target}`;

/**
 * The narrowest path that allows a write, and the files beside it. That is its folder, unless this holds the project or
 * the home folder.
 */
export function choosePathToAllow(target: string, settings: Pick<SandboxSettings, "protected">): string {
  const folder = dirname(target);
  const holds = (wide = "") => `${wide}/`.startsWith(folder.replace(/\/?$/, "/"));
  return [...settings.protected, process.env.HOME, "/tmp"].some(holds) ? target : folder;
}

/** The one option that allows what was refused. @param path what to allow for a write */
export function findAllowingOption({ action, target }: Refusal, path = target): string {
  if (action === "write") return `--allow-write ${path}`;
  if (action !== "connect") return "--no-sandbox";
  return /^(localhost:|\/)/.test(target) ? `--allow-port ${target.replace("localhost:", "")}` : "--network host";
}
