import type { Finding } from "../contracts/check.ts";

/** The failures that no lock with a TTL can prevent, as results store them. Each line follows "Not guaranteed:". */
export const NOT_GUARANTEED_MESSAGES: Readonly<Record<NonNullable<Finding["limit"]>, string>> = {
  "outlived lease": "mutual exclusion if a job or a pause outlasts the TTL. Use fencing tokens.",
  "lost writes": "mutual exclusion if Redis loses writes. A restart or a failover can cause that.",
  "late grant": "that the lock is still held if acquire takes longer than the TTL. Check the elapsed time.",
  redelivery: "that a job runs only once after a crash or a lost acknowledgement. Make jobs idempotent.",
};
