// What the sandbox has refused, and how a message says so. The guard includes this file, so it imports no library.
import type { ServerKind } from "./servers/addresses.ts";

export interface Refusal {
  action: "connect" | "write" | "start" | "load";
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

const VERBS = { connect: "connect to", write: "change", start: "start", load: "load the native module" } as const;

export const describeAttempt = ({ action, target, caller = "Your code" }: Refusal): string =>
  `${caller} tried to ${VERBS[action]} ${target}`;

/** The one option that allows what was refused. @param folder the folder to allow for a write */
export function findAllowingOption({ action, target }: Refusal, folder = target): string {
  if (action === "write") return `--allow-write ${folder}`;
  if (action !== "connect") return "--no-sandbox";
  return /^(localhost:|\/)/.test(target) ? `--allow-port ${target.replace("localhost:", "")}` : "--network host";
}
