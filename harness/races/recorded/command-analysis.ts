// Derives what a recorded request does from the database commands that it caused.

import { analyzeDataAccess, listReadThenWrittenKeys, writesRows } from "../../service/data/access.ts";
import { NO_CATALOG } from "../../service/data/outcome.ts";
import type { Deployment } from "../../service/host/deployment.ts";
import type { ProxiedCommand } from "../../service/host/traffic.ts";
import { listUnlockedReadModifyWrites } from "../search/likely-races.ts";
import { type HttpExchange, readGraphQlOperation } from "./distinct.ts";
import type { RouteNames } from "./route-names.ts";

/** The fields of a recorded request that are derived from its database commands. */
type CommandSummary = Pick<
  HttpExchange,
  "route" | "writes" | "statements" | "mayHideWrites" | "wroteElsewhere" | "rewrittenKeys" | "hasUnguardedWrite"
>;

export class CommandAnalysis {
  private readonly routes: RouteNames;
  private catalog = NO_CATALOG;
  // Parsing SQL is slow, and statements of one kind give the same answers.
  private readonly isWriteByKind = new Map<string, boolean>();
  private readonly mayWriteByKind = new Map<string, boolean>();

  constructor(routes: RouteNames) {
    this.routes = routes;
  }

  /** Call this at a request, and not at the start, because tests may create their own tables and functions. */
  async readCatalogOnce(data: Deployment["data"]): Promise<void> {
    if (this.catalog === NO_CATALOG) this.catalog = await data.readCatalog();
  }

  /** Adds a request's route, and a summary of its commands. */
  describe<Sent extends Omit<HttpExchange, keyof CommandSummary | "place">>(
    sent: Sent,
    commands: ProxiedCommand[],
  ): Sent & CommandSummary {
    const { method, url, body } = sent;
    const route = this.routes.name(method, url, (part) => sqlContainsValue(commands, part));
    const operation = body && readGraphQlOperation(body);
    const writes = commands.filter((command) => this.isWrite(command));
    return {
      ...sent,
      route: operation ? `${route} ${operation}` : route,
      writes: [...new Set(writes.filter(({ words }) => !words).map(({ plainKind }) => plainKind))].sort(),
      statements: [...new Set(commands.map(normalizeCommand))].sort(),
      mayHideWrites: commands.some((command) => this.mayWrite(command)),
      wroteElsewhere: writes.some(({ sql }) => sql === undefined),
      rewrittenKeys: listReadThenWrittenKeys(commands),
      hasUnguardedWrite: writes.length > 0 && listUnlockedReadModifyWrites(commands, this.catalog).length > 0,
    };
  }

  /** Whether the command itself names something that it writes. */
  isWrite(command: ProxiedCommand): boolean {
    const read = () => analyzeDataAccess(command, NO_CATALOG).writes.length > 0;
    return command.sql === undefined ? read() : this.isWriteByKind.getOrInsertComputed(command.plainKind, read);
  }

  /** Whether an SQL statement may write rows, given what the catalog says about the database. */
  mayWrite(command: ProxiedCommand): boolean {
    const read = () => writesRows(analyzeDataAccess(command, this.catalog));
    return command.sql !== undefined && this.mayWriteByKind.getOrInsertComputed(command.plainKind, read);
  }
}

/**
 * Normalizes a command for comparing requests. Redis keys are dropped, because they may contain user names that make
 * every request look distinct.
 */
export const normalizeCommand = ({ words, plainKind }: ProxiedCommand): string =>
  words && !plainKind.startsWith("EVAL ") ? plainKind.split(" ", 1)[0]! : plainKind;

const sqlContainsValue = (commands: readonly ProxiedCommand[], part: string): boolean =>
  commands.some(
    ({ sql, listValues }) =>
      sql !== undefined &&
      (sql.includes(`'${part}'`) || listValues().some((value) => value?.toLowerCase() === part.toLowerCase())),
  );
