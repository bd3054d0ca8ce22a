// Learns from the baseline which SQL statements workers use to claim their jobs.
import { kindOf, onlyReads } from "../record/redis-commands.ts";
import { matchesRows, type SentStatement, tablesOf } from "../record/statements.ts";

export interface SqlJobClaims {
  /** The kinds of statements that claim a job, or that a job uses to write. */
  kinds: ReadonlySet<string>;
  tables: readonly string[];
  /** True if workers get their jobs from these tables. */
  isQueue: boolean;
}

const MAX_WRITES = 10_000;

export class StatementProfiler {
  /** Committed writes, which survive a crash of their worker. */
  readonly writes: SentStatement[] = [];

  private readonly tables = new Map<string, readonly string[]>();
  /** The kinds of SQL statements that workers sent before any job existed. Those that matched no row are polls, and the others are housekeeping. */
  private readonly polls = new Set<string>();
  private readonly housekeepingKinds = new Set<string>();
  private readonly answeredPolls = new Map<string, boolean>();

  note(statement: SentStatement, hasWorkBegun: boolean): void {
    const { isCommitted, parts } = statement;
    const kind = kindOf(statement);
    this.tables.set(kind, tablesOf(statement));
    if (!hasWorkBegun) (matchesRows(statement) ? this.housekeepingKinds : this.polls).add(kind);
    if (!matchesRows(statement) || this.housekeepingKinds.has(kind)) return;
    if ([statement, ...parts].some((one) => this.polls.has(kindOf(one)))) {
      this.answeredPolls.set(kind, statement.texts.length > 0);
      for (const part of parts) this.answeredPolls.delete(kindOf(part));
    }
    if (isCommitted && !onlyReads(statement) && this.writes.length < MAX_WRITES) this.writes.push(statement);
  }

  has(kind: string): boolean {
    return this.tables.has(kind);
  }

  /** Guesses the dequeue statements when no row contains a job's name: the polling queries that began to match rows once jobs existed. */
  guessTakes(): ReadonlyMap<string, boolean> {
    return this.answeredPolls;
  }

  /** Finds the statements and tables with which workers claim jobs. Returns undefined if they claim none in PostgreSQL. */
  findClaims(takes: ReadonlyMap<string, boolean>, jobWrites: readonly { kind: string }[]): SqlJobClaims | undefined {
    const kinds = [...takes.keys(), ...jobWrites.map(({ kind }) => kind)].filter((kind) => this.has(kind));
    if (kinds.length === 0) return undefined;
    const tables = [...new Set(kinds.flatMap((kind) => this.tables.get(kind) ?? []))];
    const isQueue = kinds.some((kind) => takes.get(kind) || this.answeredPolls.has(kind));
    return { kinds: new Set(kinds), tables, isQueue };
  }
}
