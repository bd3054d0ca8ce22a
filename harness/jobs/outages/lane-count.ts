// Decides how many faults can be tested in parallel, each on its own copy of the program and its servers.

import { availableParallelism } from "node:os";
import { hasProcFileSystem } from "../../core/process-state.ts";
import { isInPrivateNetwork } from "../../sandbox/current.ts";
import type { AppPlan } from "../../service/plan.ts";
import type { Profile } from "../infer/profile.ts";
import type { ResourceUsage } from "./footprint.ts";

interface ParallelismInputs {
  plan: AppPlan;
  profile: Pick<Profile, "skipsKnownJobs" | "isProducerProxied">;
  footprint: ResourceUsage;
  topology: string;
  hasPostgres: boolean;
  rounds: number;
}

/**
 * The memory budget for all parallel copies of the program. Within a total of 2 GB, it leaves room for Holdfast and for
 * any producer commands.
 */
const MEMORY_BUDGET_MB = { withCommands: 1_500, without: 1_700 };
const MAX_PARALLEL_ROUNDS = 8;
const ISOLATION_ASSUMPTION = "separate-trials";

export interface Parallelism {
  lanes: number;
  reason?: string;
}

export function chooseParallelism(
  needs: ParallelismInputs,
  machine = { cores: availableParallelism(), freeMb: process.availableMemory() / 2 ** 20 },
): Parallelism {
  const { plan, footprint, rounds } = needs;
  const stated = plan.assume?.[ISOLATION_ASSUMPTION];
  if (rounds <= 1 || stated === false) return { lanes: 1 };
  const inRow = (why: string) => ({ lanes: 1, reason: `Trials run one at a time, because ${why}.` });
  const certain = findSharedResource(needs);
  if (certain) return inRow(certain);
  const likely = stated ? undefined : guessSharedResource(needs);
  if (likely)
    return inRow(
      `${likely}. If several copies of the program can run independently, add --assume ${ISOLATION_ASSUMPTION}`,
    );

  const budgetMb = MEMORY_BUDGET_MB["command" in plan.work ? "withCommands" : "without"];
  const byMemory = Math.min(budgetMb, machine.freeMb / 2) / footprint.memoryMb;
  const byCores = machine.cores / footprint.cores;
  const lanes = Math.floor(Math.min(byMemory, byCores, rounds, hasProcFileSystem() ? MAX_PARALLEL_ROUNDS : 2));
  if (lanes <= 1)
    return inRow(
      byMemory < 2 ? `each needs ${Math.round(footprint.memoryMb)} MB` : "a single trial saturates the CPUs",
    );
  const guess = stated
    ? ""
    : `, because the workers appear to share no other state (to run them sequentially, add --assume no-${ISOLATION_ASSUMPTION})`;
  return { lanes, reason: `Up to ${lanes} trials run in parallel on separate servers${guess}.` };
}

function findSharedResource({ plan, profile, topology, hasPostgres }: ParallelismInputs): string | undefined {
  if (topology === "external") return "they share the --redis server";
  if (plan.effects?.in === "file") return "they share the --effect-file log";
  if (hasPostgres && isInPrivateNetwork()) return "they share PostgreSQL's usual port in the private network";
  return topology === "single" && profile.isProducerProxied
    ? "one of your commands uses a fixed Redis port"
    : undefined;
}

function guessSharedResource({ plan, profile, footprint }: ParallelismInputs): string | undefined {
  if (!hasProcFileSystem()) return "Holdfast can detect shared files and servers only on Linux";
  if (footprint.shared) return `the program ${footprint.shared}`;
  if (plan.effects?.in === "command") return "they may share the data that --effect-command reads";
  return profile.skipsKnownJobs
    ? "the program skips jobs that it has seen before, and every trial uses the same job names"
    : undefined;
}
