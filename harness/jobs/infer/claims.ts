// Learns from the fault-free run which SQL statements workers use to claim jobs, meaning to mark them as taken.
import { kindOf, onlyReads } from "../record/redis-commands.ts";
import { hasMatchedRows, type SentStatement } from "../record/statements.ts";

export interface SqlJobClaims {
  /** The kinds of statements that claim a job, or that a job uses to write. */
  kinds: ReadonlySet<string>;
  /** True if workers get their jobs with these statements. */
  isQueue: boolean;
}

const MAX_RECORDED_WRITES = 10_000;

export class StatementProfiler {
  /** The workers' committed SQL writes. Only these matter for crash tests, because a crash rolls back all others. */
  readonly writes: SentStatement[] = [];

  private readonly kinds = new Set<string>();
  /**
   * The SQL statements that workers sent before any job existed. Those that matched no row are queue polls, and the
   * others are housekeeping.
   */
  private readonly polls = new Set<string>();
  private readonly housekeepingKinds = new Set<string>();
  private readonly answeredPolls = new Map<string, boolean>();

  note(statement: SentStatement, hasWorkBegun: boolean): void {
    const { isCommitted, parts } = statement;
    const kind = kindOf(statement);
    this.kinds.add(kind);
    if (!hasWorkBegun) (hasMatchedRows(statement) ? this.housekeepingKinds : this.polls).add(kind);
    if (!hasMatchedRows(statement) || this.housekeepingKinds.has(kind)) return;
    if ([statement, ...parts].some((one) => this.polls.has(kindOf(one)))) {
      this.answeredPolls.set(kind, statement.texts.length > 0);
      for (const part of parts) this.answeredPolls.delete(kindOf(part));
    }
    if (isCommitted && !onlyReads(statement) && this.writes.length < MAX_RECORDED_WRITES) this.writes.push(statement);
  }

  has(kind: string): boolean {
    return this.kinds.has(kind);
  }

  /**
   * Guesses which SQL statements dequeue jobs, for use when no row contains a job id: the polling queries that found
   * nothing until jobs were submitted.
   */
  guessTakes(): ReadonlyMap<string, boolean> {
    return this.answeredPolls;
  }

  /** Finds the statements with which workers claim jobs. Returns undefined if they claim none in PostgreSQL. */
  findClaims(takes: ReadonlyMap<string, boolean>, jobWrites: readonly { kind: string }[]): SqlJobClaims | undefined {
    const kinds = [...takes.keys(), ...jobWrites.map(({ kind }) => kind)].filter((kind) => this.has(kind));
    if (kinds.length === 0) return undefined;
    const isQueue = kinds.some((kind) => takes.get(kind) || this.answeredPolls.has(kind));
    return { kinds: new Set(kinds), isQueue };
  }
}
