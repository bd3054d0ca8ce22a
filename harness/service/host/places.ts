// Finds the source line that sent each command: through a preloaded hook in Node, and otherwise from an SQL comment.

import { existsSync } from "node:fs";
import type { Socket } from "node:net";
import { resolve } from "node:path";
import { unescape as decodeLeniently } from "node:querystring";
import { createInterface } from "node:readline";
import { awaitWithTimeout } from "../../core/waiting.ts";
import { findPackageOfFile } from "../../traffic/places/places.ts";
import type { CommandSourceLine, QueueTimer } from "./preload/settings.ts";
import type { ProxiedCommand } from "./traffic.ts";

/** How long to wait for a process to report source lines. On timeout, the report just lacks them. */
const SOURCE_LINE_TIMEOUT_MS = 20_000;
/** Matches the file and line in a sqlcommenter SQL comment, such as the `source_location` tag that Rails writes. */
const SOURCE_LOCATION_TAG = /\b(?:file|source_location)='([^']+)'/;

interface HookedProcess {
  sender: string;
  socket: Socket;
  lines: AsyncIterator<string>;
}

export class SourceLineFinder {
  private readonly processes = new Set<HookedProcess>();
  private isCollecting = false;

  add(sender: string, socket: Socket): void {
    const process = {
      sender,
      socket,
      lines: createInterface({ input: socket })
        .on("error", () => {})
        [Symbol.asyncIterator](),
    };
    this.processes.add(process);
    if (this.isCollecting) void this.ask("begin", [process]);
    socket.on("close", () => this.processes.delete(process));
  }

  /** Sends a line that has no answer to the hook of each process. */
  tell(line: QueueTimer): void {
    for (const { socket } of this.processes) socket.write(`${line}\n`);
  }

  async begin(): Promise<void> {
    await this.ask("begin");
  }

  /**
   * Runs `work`, and resolves with the line of the user's code for each kind of request that only one line has sent.
   */
  async collect(work: () => Promise<unknown>): Promise<Map<string, string>> {
    this.isCollecting = true;
    await this.begin();
    await work().finally(() => Object.assign(this, { isCollecting: false }));
    const lines = new Map<string, string>();
    for (const [kind, same] of Map.groupBy(await this.ask("finish"), ({ kind }) => kind)) {
      const [place, other] = new Set(same.flatMap(({ place }) => (place && !findPackageOfFile(place) ? place : [])));
      if (place && !other) lines.set(kind, place);
    }
    return lines;
  }

  /**
   * Attaches to each command the source line that sent it. A killed process cannot report its lines, so those of the
   * same command in another process are used if they agree.
   */
  async finish(commands: readonly ProxiedCommand[], cwd: string): Promise<void> {
    const all = await this.ask("finish");
    const unused = Map.groupBy(all, ({ sender, kind }) => `${sender} ${kind}`);
    const agreed = new Map(
      [...Map.groupBy(all, ({ kind }) => kind)]
        .filter(([, alike]) => alike.every(({ place }) => place === alike[0]!.place))
        .map(([kind, alike]) => [kind, alike[0]]),
    );
    for (const { sender, plainKind, sql, entries } of commands) {
      const found = unused.get(`${sender} ${plainKind}`)?.shift() ?? agreed.get(plainKind);
      const { place = readSourceLineFromSql(sql, cwd), caller } = found ?? {};
      for (const entry of entries) Object.assign(entry, { place, caller });
    }
  }

  private async ask(
    line: "begin" | "finish",
    processes = [...this.processes],
  ): Promise<(CommandSourceLine & { sender: string })[]> {
    const answers = processes.map(async ({ sender, socket, lines }) => {
      socket.write(`${line}\n`);
      const answer = lines
        .next()
        .then(({ value = "[]" }): CommandSourceLine[] => JSON.parse(value))
        .catch(() => []);
      return (await awaitWithTimeout(SOURCE_LINE_TIMEOUT_MS, answer, () => [])).map((command) => ({
        ...command,
        sender,
      }));
    });
    return (await Promise.all(answers)).flat();
  }
}

function readSourceLineFromSql(sql = "", cwd: string): string | undefined {
  const tag = SOURCE_LOCATION_TAG.exec(sql.includes("/*") ? sql.slice(sql.indexOf("/*")) : "")?.[1] ?? "";
  const [, file, line] = /^([^:]+):(\d+)/.exec(decodeLeniently(tag)) ?? [];
  const path = file && resolve(cwd, file);
  // Accept only files inside the project, because the report quotes their content.
  return path?.startsWith(`${cwd}/`) && existsSync(path) ? `${path}:${line}` : undefined;
}
