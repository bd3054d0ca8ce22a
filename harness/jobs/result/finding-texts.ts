import type { FindingText } from "../../contracts/check.ts";

/**
 * The title, explanation and fix for a class of findings. A class has a `fix` only if every finding in it proves that
 * cause.
 */
type AppFindingText = Omit<FindingText, "fix"> & { fix?: string };

const STOLEN_LOCK_TEXT = "A third worker can then acquire the lock while its holder is still working.";
const UNKNOWN_CAUSE_TEXT = "The timeline shows the job's commands, but they do not prove a single cause.";

/** The explanations of the findings of `harness app`, by their class. */
export const appFindingTexts: Readonly<Record<string, AppFindingText>> = {
  "worker stood still": {
    title: "A worker was paused, and another did its job",
    why: "A lock can expire while its holder is paused. When the holder resumes, it does not know that another worker has the job.",
  },
  "worker ended": {
    title: "A worker died before it acknowledged its job",
    why: "The queue does not know that the job was done, so it redelivers the job to another worker.",
  },
  "server away": {
    title: "A lease ended while its server did not answer",
    why: "During an outage, no worker can renew a lock or acknowledge a job.",
  },
  "lock too short": {
    title: "The lock expired while its holder was working",
    why: "Another worker can acquire the lock as soon as its lease has ended.",
  },
  "lock removed by another": {
    title: "A worker deleted another worker's lock, and a job was done twice",
    why: STOLEN_LOCK_TEXT,
  },
  "lock deleted": { title: "A worker deleted another worker's lock", why: STOLEN_LOCK_TEXT },
  "new key": {
    title: "The same effect had two Idempotency-Keys",
    why: "An external API can recognise a retry only by its idempotency key.",
    fix: "Send the same key on every attempt, even if the job was added to the queue a second time.",
  },
  "shared key": {
    title: "Different jobs share one Idempotency-Key",
    why: "An external API executes only the first request with a given idempotency key. Later requests get the stored result or an error.",
    fix: "Send a different key for each job, and the same key on every attempt of one job.",
  },
  "locked for ever": {
    title: "Jobs stay locked for ever",
    why: "The lock has no TTL. If its holder dies, nobody can release it.",
  },
  "key without a TTL": {
    title: "Work was stuck, and a key was left without a TTL",
    why: "The program kept checking this key, and nothing removed it.",
  },
  "renewal stopped": {
    title: "A worker did not renew its lock while it shut down",
    why: "The lock expired between SIGTERM and the worker's exit, and another worker acquired it.",
  },
  "without any fault": { title: "Jobs run twice even without faults", why: UNKNOWN_CAUSE_TEXT },
  unexplained: { title: "Jobs were done twice", why: UNKNOWN_CAUSE_TEXT },
  "never done": {
    title: "Jobs were lost when their worker died",
    why: "Once a worker has taken or acknowledged a job, the queue deletes it or sets it aside, and does not redeliver it.",
    fix: "Keep a job in its queue until it is done, and redeliver it if its worker dies. If lost jobs are acceptable, use --guarantee at-most-once.",
  },
  "half-done": {
    title: "A crash left a job half-done",
    why: "The job made some of its changes before the crash, and no worker made the others afterwards.",
  },
  "no effect": { title: "Jobs had no effect", why: UNKNOWN_CAUSE_TEXT },
  "stuck process": {
    title: "Work did not resume until the workers were restarted",
    why: "New workers succeeded with the same data, so the problem is in the state of the old processes.",
  },
  "library defect": {
    title: "A defect in the queue library stopped the workers",
    why: "The library reconnected, but never asked for a job. Your jobs did not cause this, but it stops them in production, too.",
    fix: "Upgrade the library, or use the workaround that the finding names. Then run these trials again, because the defect may hide other findings.",
  },
  "stays on the replica": {
    title: "Workers stayed connected to the old primary after a failover",
    why: "In this kind of failover, the primary's address does not change. Open connections stay on the demoted server, which refuses writes with READONLY.",
    fix: "Reconnect after a READONLY error.",
  },
  "stays on the hung primary": {
    title: "Workers did not resume after a failover from a hung primary",
    why: "New workers succeeded with the same data. A hung server neither answers nor closes its connections.",
  },
  "script not loaded again": {
    title: "Workers did not reload their Lua script",
    why: "Redis forgets its scripts when it restarts, and answers EVALSHA with NOSCRIPT.",
    fix: "After NOSCRIPT, send the script again with EVAL or SCRIPT LOAD.",
  },
  "stuck data": {
    title: "Work was stuck, even with new workers",
    why: "The likely cause is data that the faults left behind. If the program needs longer to recover, set --recover-within.",
  },
  stuck: {
    title: "Work did not resume",
    why: "There were no jobs left to test new workers with, so the cause may be in the processes or in the data.",
  },
  "keeps losing": {
    title: "Jobs were still lost long after a fault",
    why: "Both the old and the new workers kept losing jobs, so the fault may not be the cause.",
  },
  "slow recovery": {
    title: "Work resumed too late",
    why: "Recovery took longer than the deadline, which --recover-within sets.",
  },
  "check failed": {
    title: "The check failed",
    why: "The --check command exited with an error. Its output says why.",
  },
  "forbidden line": { title: "A worker printed a forbidden line", why: "The line matches a pattern of --never." },
  "late answer": { title: "Requests waited too long", why: "They took longer than --answer-within allows." },
  "worker crashed": {
    title: "A worker crashed",
    why: "The worker process exited with an error, and Holdfast restarted it.",
  },
  "cross slot": {
    title: "Redis Cluster refused a command",
    why: "The keys of one command, script or transaction must be in one hash slot, as keys with the same {tag} in their names are.",
  },
};
