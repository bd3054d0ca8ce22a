// Stops a run whose program tries to reach the user's own Redis or PostgreSQL. The sandbox refuses the connection, but
// the program would retry it for ever, or pass without having used the server under test.
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { currentSandbox, SANDBOX_FILES } from "../current.ts";
import { shortenPath } from "../explain.ts";
import { readRefusals } from "../record.ts";
import type { ProtectedServers, Refusal } from "../refusal.ts";
import type { ServerKind } from "./addresses.ts";
import { SERVER_DISPLAY_NAMES, type UserServerAddress, userServerAccessError } from "./own-servers.ts";

export interface ServerWatch {
  /** Checks immediately for a refused connection. Call it when a process exits, because that may be the cause. */
  check(): void;
  close(): void;
}

interface ServerWatchOptions {
  cwd: string;
  /** The kinds of server that the run provides itself. */
  kinds: readonly ServerKind[];
  /** The server addresses in the project's environment variables. */
  addresses: readonly UserServerAddress[];
  /** Called for the first refused connection, with the error that stops the run. */
  onRefusal(error: Error): void;
}

const CHECK_EVERY_MS = 100;
const VARIABLES = { postgres: "DATABASE_URL", redis: "REDIS_URL" } as const;

export function watchUserServers({ cwd, kinds, addresses, onRefusal }: ServerWatchOptions): ServerWatch {
  const sandbox = currentSandbox();
  if (!sandbox) return { check() {}, close() {} };
  const endpoints = addresses.flatMap(({ kind, endpoints }) => endpoints.map((endpoint) => [endpoint, kind] as const));
  const servers: ProtectedServers = { kinds, endpoints: Object.fromEntries(endpoints) };
  writeFileSync(join(sandbox.folder, SANDBOX_FILES.protectedServers), JSON.stringify(servers));

  let timer: NodeJS.Timeout | undefined = setInterval(check, CHECK_EVERY_MS).unref();
  function close(): void {
    clearInterval(timer);
    timer = undefined;
  }
  function check(): void {
    const refusal = timer && readRefusals(sandbox!).find(({ server }) => server);
    if (!refusal) return;
    close();
    onRefusal(userServerAccessError(describeConnection(refusal, addresses, cwd)));
  }
  return { check, close };
}

function describeConnection(
  { target, caller, server }: Refusal,
  addresses: readonly UserServerAddress[],
  cwd: string,
): string {
  const labels = addresses.filter(({ endpoints }) => endpoints.includes(target)).map(({ label }) => label);
  const source = labels.length > 0 ? ` (${labels.join(", ")})` : "";
  return [
    `${caller ? shortenPath(caller, cwd) : "A program"} tried to connect to your own ${SERVER_DISPLAY_NAMES[server!]} at ${target}${source}.`,
    "The sandbox blocked the connection, and Holdfast stopped the run.",
    labels.length > 0
      ? "Make the program read the address from its environment. Look for a hard-coded address, or for dotenv's `override` option."
      : `Make the program read the address from ${VARIABLES[server!]}.`,
    "To allow that server, give its address with --env.",
  ].join(" ");
}
