import { tryOr } from "../../core/try-or.ts";
import { replaceIdsWithWildcards } from "../../core/words.ts";
import { parseJsonLossless } from "./exact-json.ts";

export type Row = Record<string, unknown>;

/**
 * The rows of a database table, the calls to one external endpoint, or the results of the scenario's `observe`
 * function.
 */
export interface Table {
  source: "rows" | "calls" | "reads";
  rows: Row[];
  /**
   * The previous versions of updated and deleted rows. If present, `rows` has only inserted and updated rows instead of
   * the whole table.
   */
  before?: Row[] | undefined;
  /** The columns that the database fills with a counter or a random value. */
  generated?: readonly string[];
  /** The primary key, if it has one column. */
  key?: string | undefined;
  /** The foreign keys, by their column. */
  links?: Readonly<Record<string, { table: string; column: string }>>;
  /** The external host, if `source` is "calls". */
  host?: string | undefined;
  /** For a list of external calls: the idempotency key of each, if all of them had one. */
  idempotencyKeys?: string[] | undefined;
  /** For a list of external calls: true if their route is known to have idempotency keys. */
  acceptsKeys?: boolean | undefined;
}

export type Tables = Record<string, Table>;

export interface Answer {
  action: string;
  /** The HTTP status, or 0 if there was no response. */
  status: number;
  /** True if the status tells the client to try again later. */
  isBusy: boolean;
  body: unknown;
  /** The Location header, without its host and ids. */
  location?: string | undefined;
  /** The request's method and path, without ids. */
  route?: string | undefined;
}

/** The responses and data of a run, read after the service has become idle. */
export interface Outcome {
  answers: Answer[];
  tables: Tables;
  /** The service's wall clock when it started and when this outcome was read, in ms since the Unix epoch. */
  clock: { fromMs: number; untilMs: number };
  /** How long this test run took, excluding the service's start-up. */
  tookMs: number;
  /**
   * The response to one more request after the fault, which checks that the endpoint still works. `waitedMs` is how
   * long locks were given to expire first.
   */
  probe?: { answer: Answer; waitedMs: number } | undefined;
  /** True if a stub injected a fault: an error response, or an early or duplicate callback. */
  hasStubFault?: boolean | undefined;
  /** The stub endpoints that rejected an idempotency key because it was reused with different parameters. */
  reusedKeys?: string[] | undefined;
  /** The stubbed hosts at which a repeated call counted once only because of its idempotency header. */
  assumedIdempotent?: string[] | undefined;
  /** The endpoints that dropped a call, because they knew its key. */
  deduplicatedCalls?: string[] | undefined;
  /**
   * When the request was sent and answered, and whether it caused a webhook or a job. Set only by the run that measures
   * the action alone.
   */
  profiling?: { sentMs: number; answeredMs: number; hasCallback: boolean; job?: DequeuedJob | undefined } | undefined;
  /** How the second worker handled a job that was delivered twice. Undefined in runs that do not test this. */
  redelivery?: RedeliveryResult | undefined;
  /** The error with which the second worker failed a redelivered job, if its queue allows no further attempt. */
  finalError?: string | undefined;
  /** Whether two workers asked for the job at the same time. Undefined in runs that do not test this. */
  wasClaimContested?: boolean | undefined;
  /**
   * The amounts of a job's work whose repeat only its author can judge. A change that cannot be measured counts as
   * Infinity.
   */
  extraWork?: Record<string, number> | undefined;
  overlap?: JobOverlap | undefined;
  idle?: IdleServiceSnapshots | undefined;
}

/** What became of a second job while the first was paused. */
export interface JobOverlap {
  /** False if its producer finished without adding it to the queue. */
  isSecondQueued: boolean;
  isSecondTaken: boolean;
  /** Whether a job may still have been waiting when the run ended. */
  mayHaveOpenJob: boolean;
  /**
   * Whether the pause was in a follow-up job, one began before both jobs had ended, or all came last. Only some modes
   * observe this.
   */
  followUps?: "paused" | "overlapped" | "last" | undefined;
}

/** Describes a job that an action enqueued, and that a worker dequeued. */
export interface DequeuedJob {
  /** The keys or tables from which the worker dequeued the job. */
  sources: string[];
  keys: string[];
  tables: string[];
  /**
   * The name of the queue library, such as BullMQ. Set only if its documentation says that a job can be delivered
   * twice.
   */
  library: string | undefined;
  /** The role names (`--role`) of the worker processes. */
  groups: string[];
  /** The time from the action's response until a worker took the job. */
  waitedMs: number;
  /** When the job last produced a side effect that matches `--effect`, in ms since the run began. */
  lastEffectMs: number;
  /**
   * How long the workers must be idle for this job to count as finished. Set only for jobs that Holdfast enqueues
   * through `--start` or `--bullmq`.
   */
  idleMs?: number | undefined;
  /** Whether the job adds a follow-up job that waits for a short delay or a poll. */
  hasDelayedFollowUp?: boolean | undefined;
  /**
   * Set if control runs have classified the columns of the job's row. Otherwise its whole table counts as the queue's.
   */
  row?: JobRowColumns | undefined;
}

/** The columns of a table that is a queue and may also hold the job's own data. */
export interface JobRowColumns {
  table: string;
  /** A redelivery leaves these columns as the first delivery wrote them, and resets the others. */
  kept: string[];
  compared: string[];
  ignored: string[];
}

/**
 * What the second worker did with a redelivered job.
 * - `ended`: it ran or skipped the job. `waited`: it waited for the first worker's lock.
 * - `follow-up paused`: it ended, and the paused command was a follow-up job's. Its queue would return that job after a
 *   kill.
 * - `locked`: it could not get the job, because the first worker's transaction locks the job's row.
 * - `needless`: nothing was redelivered, because the schedule tests lease expiry and the job has no lease.
 */
export type RedeliveryResult = "ended" | "follow-up paused" | "waited" | "locked" | "not taken" | "needless";

/**
 * The data at the start and in the middle of a run without requests. A change that occurs in both halves of that run is
 * periodic background activity.
 */
export interface IdleServiceSnapshots {
  atStart: Tables;
  atHalf: Tables;
  halfMs: number;
  /** Descriptions of the setup requests that got an error response. */
  refusals: string[];
  catalog: Catalog;
}

export interface Catalog {
  tables: Record<string, Pick<Table, "generated" | "key" | "links"> & { columns: string[]; uniqueKeys?: string[][] }>;
  /** Views, functions, and tables with triggers or policies. A statement that names one may touch any table. */
  opaque: string[];
  /** Those of them that belong to a queue library, and touch only its tables. */
  opaqueOfQueues?: string[];
}

export const NO_CATALOG: Catalog = { tables: {}, opaque: [] };

export const isSuccess = ({ status }: Pick<Answer, "status">): boolean => status > 0 && status < 400;
export const isServerError = ({ status }: Answer): boolean => status === 0 || status >= 500;

/** Whether a response has a success status but reports an error in its body, as GraphQL and many other APIs do. */
export function hasErrorInBody(answer: Pick<Answer, "status" | "body">): boolean {
  const { ok, success, error, errors } = Object(answer.body);
  return isSuccess(answer) && (ok === false || success === false || Boolean(error) || errors?.length > 0);
}

export const isAccepted = (answer: Answer): boolean => isSuccess(answer) && !hasErrorInBody(answer);

export const formatStatus = (answer: Answer): string =>
  `${answer.status || "no answer"}${hasErrorInBody(answer) ? " with an error" : ""}`;

/** Parses a JSON or form body, so that it can be compared by value. Any other body stays text. */
export function parseBody(text: string, contentType?: string | null): unknown {
  if (contentType?.includes("x-www-form-urlencoded")) return Object.fromEntries(new URLSearchParams(text));
  return tryOr(() => parseJsonLossless(text), text);
}

/**
 * Redis values are compared as if they were table rows. Returns the pseudo-table for all keys with this key's pattern,
 * such as "Redis user:*".
 */
export const toKeyTableName = (key: string): string => `Redis ${replaceIdsWithWildcards(key)}`;
