// Tests whether a lock that fails open starts locking again. Accepting that it fails open during an outage must not
// excuse a flag such as `isRedisDown` that is never reset.
import { LONGEST_OUTAGE_MS } from "../../contracts/scenario.ts";
import { MAX_RECOVERY_MS } from "../checks/incidents.ts";
import { type Fault, type FaultTargetCommand, faultStartAt, nthCommand } from "./faults.ts";
import { type FirstLockHolder, numberCommandOccurrences } from "./faults-at-commands.ts";
import { jobAt, ROUND_MS, type Schedule, TTL_MS } from "./schedule.ts";

const FAULT_AT_MS = 300;
const LAST_JOB_AT_MS = LONGEST_OUTAGE_MS + MAX_RECOVERY_MS + ROUND_MS;

const errorReplyTo = (command: FaultTargetCommand): Fault => ({
  name: "error-reply",
  worker: 1,
  forMs: TTL_MS,
  command,
});

const ERROR_REPLY = errorReplyTo(nthCommand(1, "EVAL|SET|SETNX", FAULT_AT_MS));
const OUTAGE: Fault = { name: "redis-kill", forMs: LONGEST_OUTAGE_MS, when: faultStartAt(FAULT_AT_MS) };

/**
 * Generates schedules in which Redis fails during an acquire, a renewal or a release, because any of their error
 * handlers can set such a flag. The last job comes long after Redis has recovered.
 * @param usual the fault-free schedule whose first job sent the holder's commands
 */
export function recoverySchedules(holder: FirstLockHolder | undefined, usual: Schedule): Schedule[] {
  const withLateJob = (jobs: Schedule["jobs"], fault: Fault): Schedule => ({
    ...usual,
    workers: 1,
    jobs: [...jobs, jobAt(LAST_JOB_AT_MS, 50, "k3")],
    faults: [fault],
    roundMs: LAST_JOB_AT_MS + ROUND_MS,
    visibilityMs: LONGEST_OUTAGE_MS,
    judgesOnlyGrants: true,
  });
  const beforeAndDuring = [jobAt(0, 50), jobAt(FAULT_AT_MS + 200, 50, "k2")];
  // The first command is skipped: `ERROR_REPLY` hits it in a second job, after the first job has identified the lock's
  // key.
  const laterCommands = holder ? numberCommandOccurrences(holder).slice(1) : [];
  return [
    withLateJob(beforeAndDuring, ERROR_REPLY),
    withLateJob(beforeAndDuring, OUTAGE),
    withLateJob([jobAt(0, 2 * FAULT_AT_MS)], OUTAGE),
    ...laterCommands.map(({ command, nth }) =>
      withLateJob(usual.jobs.slice(0, 1), errorReplyTo(nthCommand(nth, command))),
    ),
  ];
}
