// Cuts the service's database traffic into one log for each checkpoint, and keeps what must outlast those logs.

import type { Deployment } from "../../service/host/deployment.ts";
import type { ProxiedCommand } from "../../service/host/traffic.ts";
import { type CommandAnalysis, normalizeCommand } from "./command-analysis.ts";

export class CommandLog {
  /** One example of each kind of SQL write and external call that the service sent during the tests. */
  readonly writesByKind = new Map<string, ProxiedCommand>();
  private readonly deployment: Deployment;
  private readonly analysis: CommandAnalysis;
  private readonly background: Set<string>;
  /** The position in the current log from which no request was in flight. */
  private idleFromIndex: number | undefined;

  /** @param background receives the kinds of commands that the service sends while no request is in flight */
  constructor(deployment: Deployment, analysis: CommandAnalysis, background: Set<string>) {
    this.deployment = deployment;
    this.analysis = analysis;
    this.background = background;
  }

  /** The current log. The array grows until the next log begins. */
  get commands(): ProxiedCommand[] {
    return this.deployment.traffic.log.commands;
  }

  /** Ends the current log, and returns a new one. */
  begin(): ProxiedCommand[] {
    const { traffic, processes } = this.deployment;
    this.end();
    processes.beginSchedule();
    traffic.begin([], []);
    traffic.isRecording = true;
    return this.commands;
  }

  end(): void {
    this.endIdlePeriod();
    for (const command of this.commands) {
      const isRedisCommand = Boolean(command.words);
      if (isRedisCommand || this.writesByKind.has(command.plainKind)) continue;
      if (this.analysis.isWrite(command)) this.writesByKind.set(command.plainKind, command);
    }
  }

  /** Call this when the last request in flight has ended. Later commands are background traffic. */
  beginIdlePeriod(): void {
    this.idleFromIndex = this.commands.length;
  }

  endIdlePeriod(): void {
    if (this.idleFromIndex === undefined) return;
    for (const command of this.commands.slice(this.idleFromIndex)) this.background.add(normalizeCommand(command));
    this.idleFromIndex = undefined;
  }
}
