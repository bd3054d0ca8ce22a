// Tells a limit of the simulation from a defect of the lock.
import type { HarnessError } from "../../core/errors.ts";
import { isStuck } from "../../simulation/process/simulation-process.ts";
import { isGap } from "../../simulation/redis/gaps.ts";

/** True if the lock used something that the Redis model lacks, or kept virtual time from advancing. */
export const isBeyondSimulation = (error: unknown): error is HarnessError => isGap(error) || isStuck(error);
