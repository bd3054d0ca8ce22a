import { parseExactly } from "./exact-json.ts";

export type Row = Record<string, unknown>;

/** The rows of a table, the calls to one external address, or the answers of `observe`. */
export interface Table {
  source: "rows" | "calls" | "reads";
  rows: Row[];
  /** The previous versions of updated and deleted rows. If present, `rows` has only inserted and updated rows instead of the whole table. */
  before?: Row[] | undefined;
  /** The columns that the database fills with a counter or a random value. */
  generated?: readonly string[];
  /** The primary key, if it has one column. */
  key?: string | undefined;
  /** The foreign keys, by their column. */
  links?: Readonly<Record<string, { table: string; column: string }>>;
  /** The external host, if `source` is "calls". */
  host?: string | undefined;
  /** True if each of the calls has an idempotency key of its own. */
  hasIdempotencyKeys?: boolean | undefined;
}

export type Tables = Record<string, Table>;

export interface Answer {
  action: string;
  /** 0: no answer came. */
  status: number;
  /** True if the status tells the client to try again later. */
  isBusy: boolean;
  body: unknown;
  /** The header `Location`, without its host and its ids. */
  location?: string | undefined;
  /** The method and the path of its request, without ids. */
  route?: string | undefined;
}

/** The responses and data of a run, read after the service has become idle. */
export interface Outcome {
  answers: Answer[];
  tables: Tables;
  /** The service's clock at its start and at this reading, ms since the Unix epoch. */
  clock: { fromMs: number; untilMs: number };
  /** The duration of this run alone, excluding the service's start-up. */
  tookMs: number;
  /** A follow-up call that checks whether the action still works. `waitedMs` is how long locks were given to expire first. */
  probe?: { answer: Answer; waitedMs: number } | undefined;
  /** True if a stub has answered with an error, or has called back in an unusual way. */
  hasStubFault?: boolean | undefined;
  /** The stub endpoints that rejected an idempotency key because it was reused with different parameters. */
  reusedKeys?: string[] | undefined;
  /** Set by profiling runs only. Times are on the testbed's clock. */
  profiling?: { sentMs: number; answeredMs: number; hasCallback: boolean; job?: TakenJob | undefined } | undefined;
  /** Set by redelivery runs only: how the second worker handled the job. */
  redelivery?: Redelivery | undefined;
  idle?: IdleObservation | undefined;
}

/** A job that an action has added, and that a worker has taken. */
export interface TakenJob {
  /** The keys or tables out of which the worker took it. */
  sources: string[];
  /** All keys and tables that hold it. */
  keys: string[];
  tables: string[];
  /** The library of the queue, if its docs say that a job can run again. */
  library: string | undefined;
  /** The roles of the workers. */
  groups: string[];
  /** The time from the action's response until a worker took the job. */
  waitedMs: number;
  /** The testbed time of the job's last `--effect` event. */
  lastEffectMs: number;
  /** For the job of `--start` or `--bullmq`: the idle time after which it counts as finished. */
  idleMs?: number | undefined;
}

/**
 * - `ended`: it has done or skipped the job.
 * - `waited`: it waited for a lock of the first worker.
 * - `locked`: the first worker's transaction locks the job's row, so nobody else can get it.
 * - `needless`: the schedule lets a lease expire, and there was none.
 */
export type Redelivery = "ended" | "waited" | "locked" | "not taken" | "needless";

/** Snapshots from a run without requests. Only changes that occur in both halves of that run count as periodic. */
export interface IdleObservation {
  atStart: Tables;
  atHalf: Tables;
  halfMs: number;
  /** The requests of the setup that got an error, each with its answer. */
  refusals: string[];
  catalog: Catalog;
}

export interface Catalog {
  tables: Record<string, Pick<Table, "generated" | "key" | "links"> & { columns: string[] }>;
  /** Views, functions, and tables with triggers or policies. A statement that names one may touch any table. */
  opaque: string[];
}

export const NO_CATALOG: Catalog = { tables: {}, opaque: [] };

export const isSuccess = ({ status }: Pick<Answer, "status">): boolean => status > 0 && status < 400;
export const isServerError = ({ status }: Answer): boolean => status === 0 || status >= 500;

/** GraphQL and many other APIs refuse a request with status 200. */
export function hasErrorInBody(answer: Pick<Answer, "status" | "body">): boolean {
  const { ok, success, error, errors } = Object(answer.body);
  return isSuccess(answer) && (ok === false || success === false || Boolean(error) || errors?.length > 0);
}

export const isAccepted = (answer: Answer): boolean => isSuccess(answer) && !hasErrorInBody(answer);

export const showStatus = (answer: Answer): string =>
  `${answer.status || "no answer"}${hasErrorInBody(answer) ? " with an error" : ""}`;

/** JSON and forms are compared by value. */
export function parseBody(text: string, contentType?: string | null): unknown {
  if (contentType?.includes("x-www-form-urlencoded")) return Object.fromEntries(new URLSearchParams(text));
  try {
    return parseExactly(text);
  } catch {
    return text;
  }
}
