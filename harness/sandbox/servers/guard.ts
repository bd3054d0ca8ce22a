import { randomUUID } from "node:crypto";
import { appendFileSync, chmodSync, existsSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { list as redisCommands } from "@ioredis/commands";
import { LOOPBACK_HOST } from "../../core/host-names.ts";
import { interceptConnect } from "../../core/intercept-connect.ts";
import { makeSupervisedTempFolder, type Supervisor } from "../../core/supervisor/parent.ts";
import { isInPrivateNetwork } from "../namespaces.ts";
import type { ServerKind } from "./addresses.ts";
import { listAllowedEndpoints, type Project, type UserServerAddress, userServerAccessError } from "./own-servers.ts";
import { type ConnectionGuardSettings, installConnectionGuard } from "./preload.ts";
import { blockedConnectionSchema, describeBlockedConnection, PRELOAD_FILE } from "./refusal.ts";

/** Restricts the Redis and PostgreSQL connections of the user's Node processes to test servers and servers named in options. */
export interface ConnectionGuard {
  /** The environment variables that make a Node process and its children block connections to the user's real servers. */
  variables: Record<string, string>;
  /** Allows connections to a test server's IP address and port. Call it only after the run has bound that port. */
  allow(address: { host: string; port: number | string }): void;
  /** Checks immediately for a blocked connection. Call it when a process exits, because a blocked connection may be the cause. */
  check(): void;
  close(): void;
}

export interface ConnectionGuardOptions {
  project: Project;
  kinds: readonly ServerKind[];
  /** The server addresses found in the project's environment variables. */
  addresses: readonly UserServerAddress[];
  refusesOutside?: boolean | undefined;
  supervisor: Supervisor;
  /** Called for the first blocked connection, with the error that stops the run. */
  onRefusal(error: Error): void;
}

const CHECK_EVERY_MS = 100;

export function openConnectionGuard(options: ConnectionGuardOptions): ConnectionGuard {
  const { project, kinds, addresses, refusesOutside = false, supervisor, onRefusal } = options;
  // The user's processes read the allowlist and report blocked connections through files, which work synchronously even just before
  // a crash.
  const folder = makeSupervisedTempFolder(supervisor);
  // A program may switch users, so anyone may enter the folder. Others cannot list it, and the file names are random.
  chmodSync(folder, 0o711);
  const prefix = randomUUID();
  const makeFile = (name: string, text: string, mode: number) => {
    const file = join(folder, `${prefix}-${name}`);
    writeFileSync(file, text);
    chmodSync(file, mode);
    return file;
  };
  const settings: ConnectionGuardSettings = {
    kinds,
    named: listAllowedEndpoints(project),
    own: Object.fromEntries(addresses.flatMap(({ kind, endpoints }) => endpoints.map((endpoint) => [endpoint, kind]))),
    isNetworkPrivate: isInPrivateNetwork(),
    refusesOutside,
    allowedFile: makeFile("allowed", "", 0o644),
    refusalsFile: makeFile("refusals", "", 0o622),
    localNames: LOOPBACK_HOST.source,
    redisCommands,
  };
  const preload = makeFile(
    PRELOAD_FILE,
    `"use strict";\n(${installConnectionGuard})(${JSON.stringify(settings)}, require, ${interceptConnect});\n`,
    0o644,
  );

  let isOpen = true;
  const timer = setInterval(check, CHECK_EVERY_MS).unref();
  function close(): void {
    isOpen = false;
    clearInterval(timer);
  }
  function check(): void {
    const line = isOpen && existsSync(folder) && /^.+\n/.exec(readFileSync(settings.refusalsFile, "utf8"))?.[0];
    if (!line) return;
    close();
    onRefusal(
      userServerAccessError(
        describeBlockedConnection(blockedConnectionSchema.parse(JSON.parse(line)), addresses, project.cwd),
      ),
    );
  }
  const others = project.given?.NODE_OPTIONS ?? project.environment.NODE_OPTIONS ?? "";
  return {
    // Preload the connection guard first, because the user's own preloaded files may open connections.
    variables: { NODE_OPTIONS: `--require ${JSON.stringify(preload)} ${others}`.trim() },
    allow: ({ host, port }) => appendFileSync(settings.allowedFile, `${host}:${port}\n`),
    check,
    close,
  };
}
