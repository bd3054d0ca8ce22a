// Tests whether a lock that fails open starts locking again. Accepting that it fails open during an outage must not excuse a flag
// such as `isRedisDown` that is never reset.
import { LONGEST_OUTAGE_MS } from "../../contracts/scenario.ts";
import { MAX_RECOVERY_MS } from "../checks/incidents.ts";
import { type Fault, faultStartAt, nthCommand } from "./faults.ts";
import { jobAt, ROUND_MS, type Schedule, TTL_MS } from "./schedule.ts";

const FAULT_AT_MS = 300;
const LAST_JOB_AT_MS = LONGEST_OUTAGE_MS + MAX_RECOVERY_MS + ROUND_MS;

const FAULTS: readonly Fault[] = [
  { name: "error-reply", worker: 1, forMs: TTL_MS, command: nthCommand(1, "EVAL|SET|SETNX", FAULT_AT_MS) },
  { name: "redis-kill", forMs: LONGEST_OUTAGE_MS, when: faultStartAt(FAULT_AT_MS) },
];

/** Schedules with three jobs: one before a Redis failure, one during it, and one long after Redis has recovered. */
export const RECOVERY_SCHEDULES: readonly Schedule[] = FAULTS.map((fault) => ({
  workers: 1,
  jobs: [jobAt(0, 50), jobAt(FAULT_AT_MS + 200, 50, "k2"), jobAt(LAST_JOB_AT_MS, 50, "k3")],
  faults: [fault],
  roundMs: LAST_JOB_AT_MS + ROUND_MS,
  visibilityMs: LONGEST_OUTAGE_MS,
  judgesOnlyGrants: true,
  seed: 0,
}));
