import { translations } from "../../core/load-module.ts";
import { confine } from "../../simulation/node/confinement.ts";
import { useSynchronousFilePromises, useSynchronousTwins } from "../../simulation/node/escapes.ts";
import { callInOverlay, simulateFiles } from "../../simulation/virtual/files.ts";

/** Gives this process the files of a simulation. Only the translations of TypeScript reach the disk, so that the next run finds them. */
export function keepFilesInMemory(): void {
  const cache = translations();
  // A refused call throws, and the simulation will report it.
  confine({ isHarness: () => false, giveUp() {}, isLocalName: () => false, isStub: () => false });
  useSynchronousTwins();
  useSynchronousFilePromises();
  simulateFiles((name, args, real) =>
    cache && String(args[0]).startsWith(cache) ? real(...args) : callInOverlay(name, args, real),
  );
}
