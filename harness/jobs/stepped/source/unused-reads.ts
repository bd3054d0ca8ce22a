// Finds the GET requests that may be effects. A job that reads needs the reply, so a control run with a useless reply
// tells the two apart.
import type { Checkpoint } from "../../../service/data/data.ts";
import type { DequeuedJob } from "../../../service/data/outcome.ts";
import type { Deployment } from "../../../service/host/deployment.ts";
import { nameCall } from "../../../service/providers/calls.ts";
import { mayBeEffect } from "../../../service/providers/default-stub.ts";
import { isQueueCommand } from "../../../service/queues/job-commands.ts";
import { readKnownJobs } from "../../../service/queues/known-jobs.ts";
import type { QueuedJob } from "../../../service/queues/queued-job.ts";

const MARKER = "useless-reply";
/**
 * The first breaks a parser. The second breaks the code that reads a field, even if its client forgives invalid JSON.
 */
const USELESS_REPLIES = [MARKER, "null"];
/** A route with such a name may be an effect even if the job checks its reply. */
const SENDING_ROUTE = /\/(send|trigger|notify)[^/]*$/i;

interface FirstRun {
  job: QueuedJob;
  facts: DequeuedJob;
  /** The data before a worker took the job. */
  queued: Checkpoint;
}

/** Describes what the job has done in its last run, without the values that differ between runs. */
async function describeRun({ player, traffic, data, processes }: Deployment, { facts }: FirstRun): Promise<string> {
  const { received } = player.stubs;
  const own = traffic.log.commands.filter((one) => !traffic.isBackgroundKind(one.kind) && !isQueueCommand(one, facts));
  const jobs = await readKnownJobs(data, new Map());
  return JSON.stringify({
    calls: received.map(nameCall).toSorted(),
    commands: [...new Set(own.map(({ kind }) => kind))].toSorted(),
    hasFailed: processes.crashes.length > 0 || jobs.some(({ error }) => error !== undefined),
    passesReplyOn: JSON.stringify([received, own.map((command) => command.listValues())]).includes(MARKER),
  });
}

async function runWithReply(deployment: Deployment, run: FirstRun, route: string, body: string): Promise<string> {
  const { data, traffic, testbed, player, processes } = deployment;
  const { deliveries } = testbed;
  await processes.awaitAllUp();
  await deliveries.holdWorkers();
  await data.restore(run.queued);
  processes.beginSchedule();
  traffic.begin([], []);
  traffic.isRecording = true;
  player.stubs.received.length = 0;
  player.stubs.replacedReply = { route, body };
  await run.job.put();
  await deliveries.offerKnown(run.job, run.facts, "first");
  const seemsBusy = deliveries.completion.trackWorker(run.job);
  await deliveries.freeWorkers();
  await deliveries.completion.wait(
    run.facts,
    run.facts.idleMs!,
    async () => !processes.crashes[0] && (await seemsBusy()),
  );
  player.stubs.replacedReply = undefined;
  return await describeRun(deployment, run);
}

/**
 * Call this after the job's first run. The returned function runs the controls, and lists the routes whose reply made
 * no difference.
 */
export async function planReadControls(deployment: Deployment, run: FirstRun): Promise<() => Promise<string[]>> {
  const { stubs } = deployment.player;
  const routes = new Set(stubs.received.filter((call) => mayBeEffect(call) && !stubs.isDeclared(call)).map(nameCall));
  const usual = routes.size > 0 ? await describeRun(deployment, run) : "";
  async function needsReply(route: string): Promise<boolean> {
    for (const body of USELESS_REPLIES) if ((await runWithReply(deployment, run, route, body)) !== usual) return true;
    return false;
  }
  return async () => {
    const unused: string[] = [];
    for (const route of routes) if (SENDING_ROUTE.test(route) || !(await needsReply(route))) unused.push(route);
    await deployment.processes.awaitAllUp();
    return unused;
  };
}
