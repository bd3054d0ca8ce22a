// Checks that a job succeeds without any fault. A job that always fails behaves the same on every delivery, and would
// pass every test.

import { hostname } from "node:os";
import { stripVTControlCharacters } from "node:util";
import { UsageError } from "../../../core/errors.ts";
import { LOOPBACK_HOST } from "../../../core/host-names.ts";
import { looksLikeError } from "../../../core/words.ts";
import { type KeyCopies, listKeyCopies } from "../../../redis/key-copies.ts";
import { SENDMAIL_REFUSAL } from "../../../sandbox/sendmail.ts";
import type { Tables } from "../../../service/data/outcome.ts";
import type { Deployment } from "../../../service/host/deployment.ts";
import { isMail } from "../../../service/providers/calls.ts";
import { OWN_STORES, UNSEEN_STORES } from "../../../service/providers/known-ports.ts";
import { findFinalError, listFedQueues } from "../../../service/queues/bull-keys.ts";
import { adviseOnJobName } from "../../../service/queues/job-options.ts";
import type { KnownJob } from "../../../service/queues/known-job.ts";
import { isRunning, readKnownJobs } from "../../../service/queues/known-jobs.ts";
import { hasRole } from "../../../service/queues/queues.ts";
import { quotable } from "../../../service/shell.ts";
import { explainMissingRows } from "./missing-rows.ts";
import { PLACEHOLDERS_COMMENT } from "./seed-draft.ts";
import { findSeedFile } from "./seed-file.ts";

/** Thrown if the job cannot be tested. The message is ready to show to the user. */
export class UntestableJob extends UsageError {}

/** Thrown if the job fails without any fault, so that no other test of it may pass either. */
export class FailingJob extends UntestableJob {}

/** Thrown if the job does harm without any fault. That is a defect, and not a problem with the setup. */
export class DefectiveJob extends FailingJob {
  readonly harm: "key reused" | "repeated";

  constructor(harm: DefectiveJob["harm"], evidence: string) {
    super(evidence);
    this.harm = harm;
  }
}

/** Celery stores no failure unless it has a result backend, so only its log shows one. */
const CELERY_FAILURE = /Task \S+ raised unexpected|Received unregistered task/;

const UNFINISHED = "The job did not finish, even";
const USE_SMALLER_JOB = "If the job is only slow, give it less work, because this test runs it many times.";

const suggestStubFile = (host: string): string =>
  `save this as stubs.mjs, adapt the reply, and add --scenario stubs.mjs:\n  export default { services: { "${host}": () => Response.json({ id: "1" }) } };`;

function splitAddress(address: string): { host: string; port: number } {
  const at = address.lastIndexOf(":");
  return { host: address.slice(0, at), port: Number(address.slice(at + 1)) };
}

function explainRefusal(address: string): string {
  const { host, port } = splitAddress(address);
  if (address === SENDMAIL_REFUSAL)
    return "The job ran sendmail, which Holdfast refuses because its mail would really be sent. For this test, send the mail over SMTP, which has a stub at any host.";
  if (port in UNSEEN_STORES)
    return `The worker uses ${UNSEEN_STORES[port]} (port ${port}), which this run's network does not have. Start a test server on localhost, and add --allow-port ${port}. If the job does not need it, list "${UNSEEN_STORES[port]}" under \`ignore\` in a --scenario file.`;
  if (port in OWN_STORES)
    return `The worker could not reach ${OWN_STORES[port]} at ${address}. ${OWN_STORES[port] === "Redis" ? "Make it read REDIS_URL, or set its own variable with --env 'NAME={url}'" : "Add --postgres with your schema file or migration command"}.`;
  if (!port)
    return `The job called ${host || "an outside host"} with a protocol that has no stub. Only HTTP/1.1, HTTPS and SMTP have one. For this test, make its client use one of those.`;
  const isLocal = LOOPBACK_HOST.test(host);
  return `The job could not reach ${address}. ${isLocal ? `If that is a test database, add --allow-port ${port}. ` : ""}If that is an HTTP server, ${suggestStubFile(isLocal ? address : host)}`;
}

/**
 * Explains the first refused connection that matters: one to a store, or any since the job began.
 * @param beforeJob how many connections had been refused by then
 */
export function explainRefusals({ outside }: Deployment, beforeJob = Number.POSITIVE_INFINITY): string | undefined {
  const refusal = outside.listRefusals().find((address, index) => {
    const { port } = splitAddress(address);
    return index >= beforeJob || port in UNSEEN_STORES || port in OWN_STORES;
  });
  return refusal && explainRefusal(refusal);
}

/** Explains a host that the job has looked up and never called. Its work with that host would be untested. */
function explainUncalledHost({ outside, player: { stubs } }: Deployment, lookupsBefore: number): string | undefined {
  const called = stubs.received.map(({ url }) => new URL(url).hostname);
  const uncalled = [...new Set(outside.listLookups().slice(lookupsBefore))].filter(
    (host) => host.includes(".") && !host.startsWith(hostname()) && !called.includes(host) && !stubs.isIgnored(host),
  );
  // An email does not name its server.
  const host = uncalled[stubs.received.some(isMail) ? 1 : 0];
  return (
    host &&
    `The job looked up ${host}, but never called it. If it refuses the stub's address, allow that address for the test. If it needs no call, pass --scenario a file with: export default { ignore: ["${host}"] }`
  );
}

/** Finds an endpoint that has carried out the same call more than once. */
const findRepeatedCall = (calls: Tables): string | undefined =>
  Object.keys(calls).find((route) => {
    const { rows } = calls[route]!;
    return new Set(rows.map((row) => JSON.stringify(row))).size < rows.length;
  });

/**
 * Call this before a worker takes the job. Call the returned function after the job: it throws a FailingJob unless the
 * job succeeded.
 * @param before the keys before the job was added
 */
export function watchFirstRun(deployment: Deployment, before: KeyCopies): () => Promise<void> {
  const {
    data,
    outside,
    player: { stubs },
    options: { plan },
    processes,
  } = deployment;
  const [refusalsBefore, callsBefore] = [outside.listRefusals().length, stubs.received.length];
  const lookupsBefore = outside.listLookups().length;
  let [celeryFailure, loggedError]: (string | undefined)[] = [];
  deployment.onOutput = (line) => {
    if (CELERY_FAILURE.test(line)) celeryFailure ??= line;
    if (looksLikeError(line)) loggedError ??= line;
  };

  async function findFailure(): Promise<[what: string, error: string | undefined, job?: KnownJob] | undefined> {
    const keys = await listKeyCopies(data.redis);
    const created = [...keys].flatMap(([id, { key }]) =>
      before.get(id)?.dump.equals(keys.get(id)!.dump) ? [] : String(key),
    );
    const fed = listFedQueues(before, keys);
    const sent = deployment.traffic.log.commands.map(({ words = [] }) => words);
    const jobs = await readKnownJobs(data, before);
    const failed = jobs.find(({ state, error }) => error !== undefined && state !== "completed");
    if (failed) return [`A job in the queue "${failed.queue}" failed`, failed.error, failed];
    for (const queue of fed) {
      const error = findFinalError(queue, sent);
      if (error !== undefined) return [`A job in the queue "${queue.name}" failed`, error];
    }
    if (stubs.hasDefaults && jobs.some((job) => isRunning(job) && fed.some(({ name }) => name === job.queue)))
      return [UNFINISHED, undefined];
    const isGivenUp = created.some(
      (key) => hasRole("owns", key) && (hasRole("givenUp", key) || key === "retry") && !fed.length,
    );
    if (celeryFailure || isGivenUp) return ["The job failed", celeryFailure ?? loggedError];
    // A worker that catches its error may only store a status, which would be taken for the job's effect.
    const hasCalled = stubs.received.slice(callsBefore).some((call) => stubs.isEffect(call));
    if (loggedError && stubs.hasDefaults && !plan.effects && !hasCalled)
      return ["The job made no outside call, and logged an error", loggedError];
    return undefined;
  }

  return async () => {
    deployment.onOutput = undefined;
    const [reused] = stubs.hasDefaults ? stubs.listReusedKeys() : [];
    if (reused)
      throw new DefectiveJob(
        "key reused",
        `One job sent the same idempotency key twice with different content, so ${reused} was rejected.`,
      );
    if (stubs.invalidKeys[0])
      throw new FailingJob(`The job fails without any fault. ${stubs.invalidKeys[0]} Change the key.`);
    const [failure, refusal] = [await findFailure(), explainRefusals(deployment, refusalsBefore)];
    if (!failure && refusal) throw new FailingJob(refusal);
    const uncalled = failure ? undefined : explainUncalledHost(deployment, lookupsBefore);
    if (uncalled) throw new FailingJob(uncalled);
    if (!failure) return;
    const [what, error, job] = failure;
    const call = stubs.received.slice(callsBefore).findLast(({ method }) => method !== "MAIL");
    const seed = findSeedFile(deployment.postgresSetup, deployment.options.cwd);
    const ifSeeded = seed.sql.includes(PLACEHOLDERS_COMMENT)
      ? `If it rejects a placeholder in ${seed.name}, replace that value. `
      : "";
    const advice =
      refusal ??
      (await explainMissingRows(deployment, error)) ??
      (call
        ? `If it needs a particular reply from its provider, ${suggestStubFile(new URL(call.url).host)}`
        : `${ifSeeded}Set the variables that it needs with --env.${adviseOnJobName(plan)}`);
    const quoted = error
      ? `:\n  ${quotable(stripVTControlCharacters(error).replace(/\s+/g, " ").trim())}`
      : `.${processes.quoteOutput()}`;
    // A default stub's reply may be what fails the job. It cannot be once the handler has returned, or if the user
    // wrote the stubs.
    const isOwnFailure = job?.hasFailedAfterHandler || (job && call && new URL(call.url).host in stubs.services);
    const repeated = isOwnFailure && !refusal && findRepeatedCall(stubs.listCalls());
    if (repeated)
      throw new DefectiveJob(
        "repeated",
        `Each attempt sent ${repeated}, and then failed${quoted.replace(/\s+/g, " ")}`,
      );
    const ifSlow = what === UNFINISHED ? `\n${USE_SMALLER_JOB}` : "";
    throw new FailingJob(`${what} without any fault${quoted}\n${advice}${ifSlow}`);
  };
}
