import type { CommandIo } from "../io.ts";
import type { Run } from "../run.ts";
import type { LockRequest } from "./request.ts";
import type { BackgroundLockSearch } from "./search.ts";

/** Starts the search in virtual time, if the run has one. Other runs do not load the simulation. */
export async function startBackgroundLockSearch(
  { searchedLocks, plan }: LockRequest,
  run: Run<"lock">,
  io: CommandIo,
): Promise<BackgroundLockSearch | undefined> {
  if (searchedLocks.length === 0 || io.signal.aborted) return undefined;
  return (await import("./search.ts")).searchLocksForDefects(searchedLocks, plan, run, io);
}
