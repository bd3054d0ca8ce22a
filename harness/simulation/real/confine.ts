import { AsyncLocalStorage } from "node:async_hooks";
import { syncBuiltinESMExports } from "node:module";
import { type Confinement, confine } from "../node/confinement.ts";
import { closeEscapes, replace } from "../node/escapes.ts";
import { neededAddons } from "../scene/addons.ts";
import { closeProgramEscapes, PROGRAM_ESCAPES } from "../scene/program-escapes.ts";
import { type FileCalls, simulateFiles } from "../virtual/files.ts";
import { dialledHosts } from "./redirect.ts";

/**
 * Blocks the same Node APIs in a real process as in virtual time, and keeps its file writes in memory. Call it before
 * any user package loads.
 * @param addons the native addons that the virtual run needed
 * @param files handles `node:fs` calls. Defaults to this process's in-memory overlay
 */
export function confineProcess(
  own: Pick<Confinement, "isHarness" | "giveUp">,
  addons: readonly string[],
  files?: FileCalls,
): void {
  // Let DNS lookups succeed for every host name. All connections are redirected to Holdfast's gateway port, which knows
  // the hosts that have a stub and refuses the others.
  confine({ ...own, isLocalName: (host) => dialledHosts.has(host), isStub: () => true });
  const { kill } = process;
  closeEscapes(PROGRAM_ESCAPES);
  closeProgramEscapes();
  for (const addon of addons) neededAddons.add(addon);
  simulateFiles(files);
  replace(process, "kill", (args, refused) =>
    args[0] === process.pid ? Reflect.apply(kill, process, args) : refused(),
  );
  syncBuiltinESMExports();
}

// Tracks whether the user's simulation code or Holdfast's own code is running. They share this process, and only
// Holdfast may start Redis and the programs.

const inSimulation = new AsyncLocalStorage<boolean>();

export const isStageWork = (): boolean => inSimulation.getStore() === false;

/** Runs `work` and its async continuations as Holdfast's own code, which may use the blocked Node APIs. */
export const asStage = <Value>(work: () => Value): Value => inSimulation.run(false, work);

/** Runs `work` as the user's simulation code, with the API restrictions that `asStage` had lifted. */
export const asSimulation = <Value>(work: () => Value): Value => inSimulation.run(true, work);

/**
 * Wraps an object so that its methods may use the APIs that a simulation's code may not, even when that code calls
 * them.
 */
export const withOwnWork = <Stage extends object>(stage: Stage): Stage =>
  new Proxy(stage, {
    get(target, name) {
      const member: unknown = Reflect.get(target, name);
      if (typeof member !== "function") return member;
      return (...args: unknown[]) => asStage(() => Reflect.apply(member, target, args));
    },
  });
