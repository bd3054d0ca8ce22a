// The kernel does not tell what a network namespace has refused. So the run listens where the machine's own servers do,
// and records each client. That shows the connections of any language, even if the program swallows its error.
import { once } from "node:events";
import { readFileSync, writeFileSync } from "node:fs";
import { createServer } from "node:net";
import { join } from "node:path";
import { tryOr } from "../core/try-or.ts";
import { currentSandbox, REFUSED_PORT, SANDBOX_FILES } from "./current.ts";
import { appendRefusal, fileOfRecord, isRunsPort } from "./record.ts";

/** The run's own Redis, Sentinel and PostgreSQL may listen here later. */
const OWN_PORTS = [5_432, 6_379, 26_379];

/** The TCP ports on which this network namespace has a server. */
export function listListeningPorts(): number[] {
  const table = ["tcp", "tcp6"].map((name) => tryOr(() => readFileSync(`/proc/net/${name}`, "utf8"), "")).join("");
  const ports = [...table.matchAll(/:([\dA-F]{4}) [\dA-F]+:0000 0A /g)].map(([, port]) => Number.parseInt(port!, 16));
  return [...new Set(ports)];
}

/** Tells the guard that this process listens on a port of localhost only to refuse its clients. */
export function markPortRefused(port: number): void {
  const folder = currentSandbox()?.folder;
  if (folder) writeFileSync(join(folder, SANDBOX_FILES.ports, String(port)), REFUSED_PORT);
}

/** Call this once the user's programs have bound their own ports. The traps stay until this process ends. */
export async function trapOutsidePorts(): Promise<void> {
  const settings = currentSandbox();
  if (settings?.network !== "private") return;
  for (const port of settings.outsidePorts) {
    if (OWN_PORTS.includes(port) || isRunsPort(port, settings)) continue;
    const trap = createServer((client) => {
      appendRefusal(fileOfRecord(settings), { action: "connect", target: `localhost:${port}` });
      client.on("error", () => {}).resetAndDestroy();
    });
    // The port is in use if the user has allowed it, a program has taken it, or it has a trap already.
    if (await once(trap.unref().listen(port, "127.0.0.1"), "listening").catch(() => false)) markPortRefused(port);
  }
}
