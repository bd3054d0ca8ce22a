// Separates the queue's columns from the job's own data in a table that holds both, such as `orders` with a status
// column.
import { isDeepStrictEqual } from "node:util";
import { isTimestampWithin } from "../../../races/judge/noise.ts";
import { measureSlowdown } from "../../../service/clock.ts";
import type { Checkpoint } from "../../../service/data/data.ts";
import type { RowVersion } from "../../../service/data/journaled-database.ts";
import type { DequeuedJob, JobRowColumns, Row } from "../../../service/data/outcome.ts";
import type { Deployment } from "../../../service/host/deployment.ts";
import type { QueuedJob } from "../../../service/queues/queued-job.ts";
import { hasRole } from "../../../service/queues/queues.ts";

/** The job's first run, which has just ended. */
interface FirstRun {
  job: QueuedJob;
  facts: DequeuedJob;
  /** The data before a worker took the job. */
  queued: Checkpoint;
  startedAtMs: number;
}

const listChangedColumns = (before: Row, after: Row): string[] =>
  Object.keys(after).filter((column) => !isDeepStrictEqual(before[column], after[column]));

/**
 * Classifies the columns of the job's row, with one control run for each that the job changed. Undefined if the whole
 * row is the queue's.
 */
export async function classifyJobRow(deployment: Deployment, run: FirstRun): Promise<JobRowColumns | undefined> {
  const clock = { fromMs: run.startedAtMs, untilMs: Date.now() };
  const versions = await run.job.listRowVersions();
  const [enqueued] = versions;
  const commits = versions
    .slice(1)
    .map(({ values }, index) => listChangedColumns(versions[index]!.values, values))
    .filter((columns) => columns.length > 0);
  if (!enqueued || commits.length < 2 || hasRole("owns", enqueued.name)) return undefined;

  const changed = [...new Set(commits.flat())];
  /** The columns by which workers select their jobs, such as a status or a lease. */
  const selecting: string[] = [];
  const timestamps: string[] = [];
  for (const column of changed) {
    const version = versions.findLast(({ values }) => listChangedColumns(enqueued.values, values).includes(column))!;
    if (!(await isTakenWith(deployment, run, version, column))) selecting.push(column);
    if (isTimestampWithin(version.values[column], clock)) timestamps.push(column);
  }
  // A first commit with a timestamp counts as the claim too, because a short lease expires before its control run.
  const claim = commits[0]!.some((column) => [...selecting, ...timestamps].includes(column)) ? commits[0]! : [];
  // A commit is undone whole: work that is committed with the acknowledgement cannot outlast it.
  const undone = [...claim, ...commits.filter((columns) => columns.some((one) => selecting.includes(one))).flat()];
  const compared = changed.filter((column) => ![...claim, ...selecting, ...timestamps].includes(column));
  return {
    table: run.job.tables[0]!.name,
    kept: changed.filter((column) => !undone.includes(column)),
    compared,
    ignored: Object.keys(JSON.parse(enqueued.json)).filter((column) => !compared.includes(column)),
  };
}

/** A control run: whether a worker still takes the job if one column already has the value that the job gives it. */
async function isTakenWith(
  { data, traffic, testbed, options }: Deployment,
  { job, facts, queued }: FirstRun,
  version: RowVersion,
  column: string,
): Promise<boolean> {
  const { deliveries } = testbed;
  await deliveries.holdWorkers();
  await data.restore(queued);
  traffic.begin([], []);
  await job.put();
  const altered = await job.copyColumns(version, [column]);
  if (!altered) return false;
  await deliveries.waitForPoll(facts);
  if ((await deliveries.offer(altered, "first", options.backgroundWindowMs * measureSlowdown())).length === 0)
    return false;
  const seemsBusy = deliveries.completion.trackWorker(altered);
  await deliveries.freeWorkers();
  await deliveries.completion.wait(facts, facts.idleMs!, seemsBusy);
  return true;
}
