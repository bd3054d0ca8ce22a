import { randomUUID } from "node:crypto";
import { appendFileSync, chmodSync, existsSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { list as redisCommands } from "@ioredis/commands";
import { LOCAL } from "../host-names.ts";
import { makeOwnedFolder, type Supervisor } from "../supervisor/parent.ts";
import type { ServerKind } from "./addresses.ts";
import { interceptConnect } from "./intercept-connect.ts";
import { listNamedEndpoints, type OwnAddress, type Project, refuseOwnServer } from "./own-servers.ts";
import { type GuardSettings, installGuard } from "./preload.ts";
import { isInPrivateNetwork } from "./private-network.ts";
import { describeRefusal, PRELOAD_FILE, refusalSchema } from "./refusal.ts";

/** Lets the Node processes of the user speak Redis or PostgreSQL only to private servers, and to those that an option names. */
export interface Guard {
  /** The variables that arm it in a process and its children. */
  variables: Record<string, string>;
  /** Adds a private server, by its IP address. Call it only once the run listens there. */
  allow(address: { host: string; port: number | string }): void;
  /** Reports a refusal now. Call it when a process has ended, because a refusal may be the cause. */
  check(): void;
  close(): void;
}

export interface GuardOptions {
  project: Project;
  kinds: readonly ServerKind[];
  /** The server addresses found in the project's environment variables. */
  addresses: readonly OwnAddress[];
  refusesOutside?: boolean | undefined;
  supervisor: Supervisor;
  /** Is notified once why the run must stop. */
  onRefusal(error: Error): void;
}

const CHECK_EVERY_MS = 100;

export function openGuard(options: GuardOptions): Guard {
  const { project, kinds, addresses, refusesOutside = false, supervisor, onRefusal } = options;
  // Guarded processes communicate through files, which they can use synchronously even just before a crash.
  const folder = makeOwnedFolder(supervisor);
  // A program may change its user. So all may enter the folder, but only the programs know the names in it.
  chmodSync(folder, 0o711);
  const prefix = randomUUID();
  const makeFile = (name: string, text: string, mode: number) => {
    const file = join(folder, `${prefix}-${name}`);
    writeFileSync(file, text);
    chmodSync(file, mode);
    return file;
  };
  const settings: GuardSettings = {
    kinds,
    named: listNamedEndpoints(project),
    own: Object.fromEntries(addresses.flatMap(({ kind, endpoints }) => endpoints.map((endpoint) => [endpoint, kind]))),
    isNetworkPrivate: isInPrivateNetwork(),
    refusesOutside,
    allowedFile: makeFile("allowed", "", 0o644),
    refusalsFile: makeFile("refusals", "", 0o622),
    localNames: LOCAL.source,
    redisCommands,
  };
  const preload = makeFile(
    PRELOAD_FILE,
    `"use strict";\n(${installGuard})(${JSON.stringify(settings)}, require, ${interceptConnect});\n`,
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
    onRefusal(refuseOwnServer(describeRefusal(refusalSchema.parse(JSON.parse(line)), addresses, project.cwd)));
  }
  const others = project.given?.NODE_OPTIONS ?? project.environment.NODE_OPTIONS ?? "";
  return {
    // The guard comes first, because another preloaded file may connect.
    variables: { NODE_OPTIONS: `--require ${JSON.stringify(preload)} ${others}`.trim() },
    allow: ({ host, port }) => appendFileSync(settings.allowedFile, `${host}:${port}\n`),
    check,
    close,
  };
}
