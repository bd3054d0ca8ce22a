import type { FindingText } from "../contracts/check.ts";

const idempotent =
  "Make the job safe to repeat: send the same key with every try of a job, such as an Idempotency-Key or a unique row, so that the receiver recognises a repetition. To test this, use --effect-http.";

const foreignLock = {
  why: "It had lost its lock, or never had it, and deleted the key without looking whose it was. Then a third copy can get the lock while the second still works.",
  fix: "Delete a lock only if it still has your token. Compare and delete in one script.",
};

/** The explanations of the findings of `harness app`, by their class. */
export const appFindingTexts: Readonly<Record<string, FindingText>> = {
  "worker stood still": {
    title: "A copy stood still, and another did its job",
    why: "While a process or its machine stands still, its lock ends. When it goes on, it does not know that another copy has the job.",
    fix: `${idempotent} A lock alone cannot prevent this. A fencing token can prevent it, if the receiver checks the token.`,
  },
  "worker ended": {
    title: "A copy ended between the effect and its acknowledgement",
    why: "The queue does not know that the job was done. It gives the job of a dead worker to another worker.",
    fix: idempotent,
  },
  "Redis away": {
    title: "Redis did not answer for longer than the lease",
    why: "In this time, no copy can renew a lock or acknowledge a job, and the leases end.",
    fix: `${idempotent} With a longer lease, this happens less often.`,
  },
  "connection lost": {
    title: "A reply of Redis came late or never, and a job was done again",
    why: "Without the reply, a worker cannot know whether Redis executed the command. If it comes late, a lock that it grants may have ended.",
    fix: idempotent,
  },
  "lock too short": {
    title: "The lock ended while its holder worked",
    why: "The job took longer than the lease, and nobody renewed the lock.",
    fix: "Renew the lock while the job runs, or use a lease that is longer than the longest job.",
  },
  "lock removed by another": { ...foreignLock, title: "A copy deleted the lock of another, and a job was done twice" },
  "lock deleted": { ...foreignLock, title: "A copy deleted the lock of another" },
  "taken back at a start": {
    title: "A copy that was started again took back jobs on which others worked",
    why: "At its start, the program takes all unfinished jobs for abandoned. But other copies still run, and have some of them.",
    fix: "Give each copy a list of its own for the jobs that it has in hand, and at its start take back only these. Or take a job back only after a time in which its copy has not renewed its claim.",
  },
  "taken back too early": {
    title: "A job was taken back while a copy still worked on it",
    why: "The queue waits for a certain time, and then takes a copy for dead. This job took longer.",
    fix: "Wait for longer than the longest job takes, or let a copy renew its claim while it works.",
  },
  "taken back twice": {
    title: "A job was taken back twice, and then it was in the queue twice",
    why: "Two copies saw the same abandoned job, and both put it back.",
    fix: "Take the job away and put it back in one step: in a script, or only if LREM or ZREM says that it removed the job.",
  },
  "added twice": {
    title: "A job was added to the queue twice",
    why: "For the queue, these are two jobs, and it gives both to workers. For example, the program that adds jobs tries again when it gets no reply.",
    fix: "Give each job an id with which the queue refuses a second one, such as jobId in BullMQ. Or make the job safe to repeat.",
  },
  "sent to all copies": {
    title: "Each copy gets each job",
    why: "A message of a channel goes to all who listen.",
    fix: "Use a queue that gives each job to one worker: a list, or a stream with a consumer group.",
  },
  "put back": {
    title: "A copy put a job back that it had done",
    why: "Something failed after the effect of the job. So the program took the whole job for failed, and tried it again.",
    fix: idempotent,
  },
  "same consumer": {
    title: "Several copies are the same consumer of a stream",
    why: "A consumer that reads the entries that it has not acknowledged also gets those on which a copy of the same name works.",
    fix: "Give each copy a consumer name of its own. Take over the entries of lost copies with XAUTOCLAIM, after a time that is longer than the longest job.",
  },
  "given back": {
    title: "A copy that was told to end finished its job, and another did the job, too",
    why: "At the signal to end, the program puts its jobs back into the queue. But it goes on with them until it has ended.",
    fix: "When the program is told to end, let it finish and acknowledge its jobs, or stop them and put them back. It must not do both.",
  },
  "given up": {
    title: "A copy gave up a job, and did it anyway",
    why: "A time limit ends only the waiting for a job. The job itself goes on, while the queue gives it to a worker again.",
    fix: `End the work, too, when its time is over, for example with an AbortSignal. ${idempotent}`,
  },
  "not claimed": {
    title: "A copy did a job that another had taken",
    why: "Two copies saw the same job. Only one of them could take it from the queue, and the other did not look at the answer of Redis.",
    fix: "Do a job only if the command that takes it says that it did: ZREM, SREM and LREM answer how many elements they removed. Or take the job in one command, such as ZPOPMIN or LMOVE.",
  },
  "not looked again": {
    title: "A copy got the lock of a job that was already done",
    why: "It had seen the job before it got the lock. In the meantime, another copy did the job and released the lock.",
    fix: "When you have got the lock, look again whether the job is still to be done.",
  },
  "new key": {
    title: "The same effect had two Idempotency-Keys",
    why: "The receiver recognises a repetition only by its key.",
    fix: "Make the key from what the effect is about, such as the number of the order. It must be the same with every try, also if the job was added to the queue a second time. So it must not be random, contain a time, or be the id that the queue gives the job.",
  },
  "without any fault": {
    title: "Jobs are done twice although nothing goes wrong",
    why: "Several copies do the same work, or a job is tried again after an error that came after its effect.",
    fix: "Look in the output for errors of these jobs. A job that can fail after its effect must be safe to repeat. Otherwise, use a queue that gives each job to one worker, or a lock for each job. A copy that gets this lock must then look whether the job is still to be done.",
  },
  unexplained: {
    title: "Jobs were done twice",
    why: "The recorded locks and faults do not explain it.",
    fix: idempotent,
  },
  "locked for ever": {
    title: "Jobs stay locked for ever",
    why: "The lock has no TTL. If its holder ends, nobody can release it.",
    fix: "Set the lock and its TTL in one command: SET key token NX PX 30000.",
  },
  "locked for long": {
    title: "Jobs stay locked for a long time",
    why: "A copy locked the job and did not do it. Until the lock runs out, no other copy does the job.",
    fix: "Let the lock run out soon after the longest job, and renew it while a job takes longer.",
  },
  "nobody looks": {
    title: "Nobody looks for stalled jobs",
    why: "Bee-Queue looks for the jobs of lost workers only when a worker starts, or when the program calls checkStalledJobs().",
    fix: "Call queue.checkStalledJobs(5000) in each worker.",
  },
  "never done": {
    title: "Jobs were lost",
    why: "The queue forgets a job, or sets it aside, once a worker has taken it.",
    fix: "Use a queue that keeps a job until it is acknowledged, and acknowledge it only when it is done (acks_late in Celery, which can still lose a job in the moment in which a worker takes it). Where the job of a lost worker counts as failed, have it tried again.",
  },
  "taken for done": {
    title: "A copy took a job for done that nobody had done",
    why: "Another copy had the job before, and ended before its effect. What it had noted about the job until then let the next copy skip it.",
    fix: "Note that a job is done only after its effect. If you count the tries of a job, give up only after one that failed, and not after one that was interrupted.",
  },
  "finished too early": {
    title: "A copy finished a job in Redis before it had done it",
    why: "If the copy ends in between, the queue does not know that the job is still to be done.",
    fix: "Acknowledge a job, or remove it from the queue, only after its effect.",
  },
  "finished without effect": {
    title: "A copy finished a job without its effect",
    why: "The program skipped the job, or took an error for success.",
    fix: "Look in the output of this copy for an error of the job. After an error, leave the job in the queue, or put it back.",
  },
  forgotten: {
    title: "A copy has a job in Redis, and does not know of it",
    why: "It gave up the command by which it takes a job, because the reply was late. But Redis had carried the command out.",
    fix: "When a command that takes a job fails, look in Redis for the jobs that this copy has already, before you ask for the next one. Or let this command have no timeout.",
  },
};
