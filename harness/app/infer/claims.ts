// Learns from the baseline by which statements workers claim their jobs.
import { kindOf, onlyReads } from "../record/redis-commands.ts";
import { matchesRows, type SentStatement, tablesOf } from "../record/statements.ts";
import { listStageWords, type Write } from "./early-writes.ts";

export interface Claims {
  /** The kinds of statements that claim a job, or that write before its effect. */
  kinds: ReadonlySet<string>;
  tables: readonly string[];
  /** True if workers get their jobs from these tables. */
  isQueue: boolean;
}

const MAX_WRITES = 10_000;

export class StatementProfiler {
  /** Committed writes, which survive a crash of their worker. */
  readonly writes: Write[] = [];

  private readonly tables = new Map<string, readonly string[]>();
  /** Statement kinds sent before any job existed: polls matched no row, and housekeeping matched some. */
  private readonly polls = new Set<string>();
  private readonly housekeepingKinds = new Set<string>();
  private readonly answeredPolls = new Map<string, boolean>();

  note(statement: SentStatement, hasWorkBegun: boolean): void {
    const { worker, atNs, isCommitted, parts } = statement;
    const [kind, keys] = [kindOf(statement), tablesOf(statement)];

    this.tables.set(kind, keys);
    if (!hasWorkBegun) (matchesRows(statement) ? this.housekeepingKinds : this.polls).add(kind);
    if (!matchesRows(statement) || this.housekeepingKinds.has(kind)) return;
    if ([statement, ...parts].some((one) => this.polls.has(kindOf(one)))) {
      this.answeredPolls.set(kind, statement.texts.length > 0);
      for (const part of parts) this.answeredPolls.delete(kindOf(part));
    }
    if (isCommitted && !onlyReads(statement) && this.writes.length < MAX_WRITES)
      this.writes.push({ worker, atNs, kind, keys, words: listStageWords(statement) });
  }

  has(kind: string): boolean {
    return this.tables.has(kind);
  }

  /** A fallback if no row names its job: a poll that began to match rows once jobs existed is taken as the claim. */
  guessTakes(): ReadonlyMap<string, boolean> {
    return this.answeredPolls;
  }

  /** Returns undefined if the program claims no jobs in PostgreSQL. */
  findClaims(takes: ReadonlyMap<string, boolean>, earlyWrites: readonly { kind: string }[]): Claims | undefined {
    const kinds = [...takes.keys(), ...earlyWrites.map(({ kind }) => kind)].filter((kind) => this.has(kind));
    if (kinds.length === 0) return undefined;
    const tables = [...new Set(kinds.flatMap((kind) => this.tables.get(kind) ?? []))];
    const isQueue = kinds.some((kind) => takes.get(kind) || this.answeredPolls.has(kind));
    return { kinds: new Set(kinds), tables, isQueue };
  }
}
