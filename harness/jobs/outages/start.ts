import { UsageError } from "../../core/errors.ts";
import { sleepUnlessAborted } from "../../core/waiting.ts";
import { formatMilliseconds } from "../../core/words.ts";
import { measureSlowdown } from "../../service/clock.ts";
import { connectTo } from "../../service/http.ts";
import { findTimetable, listRoles, servesHttp } from "../../service/plan.ts";
import { quotedLines } from "../../service/shell.ts";
import type { BaselineFacts } from "../infer/profile.ts";
import { type RealTestbed, until } from "./real-testbed.ts";

/** How long a worker may take to connect to Redis or to open its HTTP port, on an idle machine. */
const STARTUP_TIMEOUT_MS = 30_000;
/**
 * How long to wait for workers to connect before submitting jobs anyway, because some programs connect only when they
 * get work.
 */
const LAZY_CONNECT_WAIT_MS = 5_000;
/** A worker's start-up counts as finished once it has sent no new type of Redis command for this long. */
const IDLE_TIME_UNTIL_STARTED_MS = 300;
/**
 * How long to wait for the proxy to report a connection, which can lag behind the program's output for its first job.
 */
const MAX_PROXY_REPORT_LAG_MS = 200;

const startTimeoutMs = ({ plan }: RealTestbed): number => plan.startWithinMs ?? STARTUP_TIMEOUT_MS * measureSlowdown();
const programName = ({ plan }: RealTestbed): string => (plan.roles ? "The program" : plan.command.join(" "));

/**
 * Waits until the workers are ready for jobs. Returns which of them listen on a port, and which connect to Redis before
 * they have a job.
 */
export async function untilStarted(
  testbed: RealTestbed,
  ports: readonly number[],
): Promise<Pick<BaselineFacts, "eagerWorkers" | "listeners">> {
  const { plan, profile, servers, observation, workers, signal } = testbed;
  const roles = listRoles(plan).map((role) => role.workers);
  const late = workers.listLate();
  let listeners: number[] = [];
  const areListening = async () => {
    const open = await Promise.all(
      ports.map(async (port) => port > 0 && port < 65_536 && (await connectTo(port))?.destroy()),
    );
    listeners = roles.flat().filter((worker) => open[worker - 1]);
    const listens = (worker: number) => listeners.includes(worker);
    if (profile) return profile.listeners.every((worker) => listens(worker) || late.includes(worker));
    return listeners.length > 0 && roles.every((role) => role.every(listens) || !role.some(listens));
  };
  const soonMs = plan.startWithinMs ?? LAZY_CONNECT_WAIT_MS * measureSlowdown();
  const waitMs = plan.http || profile ? startTimeoutMs(testbed) : soonMs;
  if (servesHttp(plan) && !(await until(signal, areListening, waitMs)) && plan.http) {
    throw new UsageError(
      `${plan.roles && listeners.length === 0 ? "No role listened" : `${programName(testbed)} did not listen`} on the port given in PORT within ${formatMilliseconds(waitMs)}. If it needs more time, raise --start-within. ` +
        `If it reads another variable, add --env 'NAME={http}'.${quotedLines(workers.lastLines())}`,
      { code: "NEVER_CONNECTED" },
    );
  }
  // Wait for every worker to connect. If connections cannot be attributed to workers (recorded as worker 0), one is
  // enough.
  const areConnected = () =>
    servers.connected.has(0) ||
    (profile?.eagerWorkers ?? roles.flat()).every((one) => servers.connected.has(one) || late.includes(one));
  await until(
    signal,
    areConnected,
    profile ? startTimeoutMs(testbed) : plan.http && !plan.roles ? LAZY_CONNECT_WAIT_MS : soonMs,
  );
  // Wait for a cron job's first side effect, which is the only sign that its scheduler has started. Runs that were due
  // earlier are not checked.
  if (findTimetable(plan)) await until(signal, observation.hadEffects, startTimeoutMs(testbed));
  for (let kinds = -1, tries = 0; kinds < observation.idleKinds.size && tries < 10; tries++) {
    kinds = observation.idleKinds.size;
    await sleepUnlessAborted(IDLE_TIME_UNTIL_STARTED_MS * measureSlowdown(), signal);
  }
  if (servesHttp(plan)) await areListening();
  return { listeners, eagerWorkers: [...servers.connected] };
}

const REDIS_ADDRESS_HINT =
  "The Redis address is in REDIS_URL, REDIS_HOST and REDIS_PORT. If the program reads another variable, add --env 'NAME={url}'.";
const POSTGRES_ONLY_HINT = "If it uses only PostgreSQL, add --postgres.";

/** Whether the program has connected to the run's Redis, or to its PostgreSQL if the jobs are not in BullMQ. */
export const hasConnected = ({ plan, servers }: Pick<RealTestbed, "plan" | "servers">): boolean =>
  servers.connected.size > 0 || (servers.isPostgresUsed && plan.work.from !== "bullmq");

const getRedisAddressHint = ({ servers }: RealTestbed): string =>
  servers.postgres ? REDIS_ADDRESS_HINT : `${REDIS_ADDRESS_HINT} ${POSTGRES_ONLY_HINT}`;

export const wrongRedisError = (testbed: RealTestbed): UsageError =>
  new UsageError(
    `${programName(testbed)} did a job before it connected to this run's Redis. It must be using another Redis, or none, so Holdfast stopped it. ${getRedisAddressHint(testbed)}${quotedLines(testbed.workers.lastLines())}`,
    { code: "OTHER_REDIS" },
  );

/**
 * Rejects if the program never connects to the test's Redis or PostgreSQL. Otherwise the promise stays pending, for use
 * in `Promise.race`.
 */
export async function rejectIfNeverConnected(testbed: RealTestbed): Promise<never> {
  const { servers, signal, workers, observation } = testbed;
  // A cron job without a lock may use no server at all, and is still worth testing for duplicates.
  if (findTimetable(testbed.plan)) return await new Promise(() => {});
  // A program that serves HTTP may connect only at its first request.
  const waitMs =
    startTimeoutMs(testbed) + (testbed.plan.http ? LAZY_CONNECT_WAIT_MS * measureSlowdown() + STARTUP_TIMEOUT_MS : 0);
  const isConnected = () => hasConnected(testbed);
  const isInTime = await until(signal, () => isConnected() || observation.hadEffects(), waitMs);
  if (await until(signal, isConnected, isInTime ? MAX_PROXY_REPORT_LAG_MS * measureSlowdown() : 0))
    return await new Promise(() => {});
  const lines = quotedLines(workers.lastLines());
  const advice = getRedisAddressHint(testbed);
  if (isInTime) throw wrongRedisError(testbed);
  throw new UsageError(
    `${programName(testbed)} has not connected to Redis within ${Math.round(waitMs / 1000)} s. If it needs more time, raise --start-within. ${advice} ` +
      `${servers.isUsualPortTaken ? "Another program is listening on port 6379. If yours always uses this port, stop the other program. " : ""}` +
      `If it hard-codes another port, add --listen PORT.${lines}`,
    { code: "NEVER_CONNECTED" },
  );
}
