import { compileCacheFolder } from "../../core/load-module.ts";
import { confine } from "../../simulation/node/confinement.ts";
import { useSynchronousFilePromises, useSynchronousVariants } from "../../simulation/node/escapes.ts";
import { callInOverlay, simulateFiles } from "../../simulation/virtual/files.ts";

/** Redirects this process's file writes to memory. Only the TypeScript compile cache is written to disk, for reuse by later runs. */
export function keepFilesInMemory(): void {
  const cache = compileCacheFolder();
  // A forbidden Node API call only throws here. The simulation reports it later.
  confine({ isHarness: () => false, giveUp() {}, isLocalName: () => false, isStub: () => false });
  useSynchronousVariants();
  useSynchronousFilePromises();
  simulateFiles((name, args, real) =>
    cache && String(args[0]).startsWith(cache) ? real(...args) : callInOverlay(name, args, real),
  );
}
