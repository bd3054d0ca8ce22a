import { AsyncLocalStorage } from "node:async_hooks";
import { syncBuiltinESMExports } from "node:module";
import { type Confinement, confine } from "../node/confinement.ts";
import { closeEscapes, replace } from "../node/escapes.ts";
import { neededAddons } from "../scene/addons.ts";
import { closeProgramEscapes, PROGRAM_ESCAPES } from "../scene/program-escapes.ts";
import { type FileCalls, simulateFiles } from "../virtual/files.ts";
import { dialledHosts } from "./redirect.ts";

/**
 * Refuses in this process what virtual time refuses, and keeps its files from the disk. Call it before any package of the user loads.
 * @param addons those that the virtual run has needed
 * @param files does the calls of `node:fs`. Default: the memory of this process
 */
export function confineProcess(
  own: Pick<Confinement, "isHarness" | "giveUp">,
  addons: readonly string[],
  files?: FileCalls,
): void {
  // Only the gateway knows the stand-ins. Each connection leads there, and it refuses all other hosts.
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

// The process of the stage also starts Redis and the programs. So it must tell its own work from that of the simulation's file.

const inSimulation = new AsyncLocalStorage<boolean>();

export const isStageWork = (): boolean => inSimulation.getStore() === false;

/** Runs a function, and all that it starts, as work of the stage. */
export const asStage = <Value>(work: () => Value): Value => inSimulation.run(false, work);

/** Within `asStage`, runs code of the simulation. */
export const asSimulation = <Value>(work: () => Value): Value => inSimulation.run(true, work);

/** The same stage, whose methods do their work as the stage, whoever calls them. */
export const withOwnWork = <Stage extends object>(stage: Stage): Stage =>
  new Proxy(stage, {
    get(target, name) {
      const member: unknown = Reflect.get(target, name);
      if (typeof member !== "function") return member;
      return (...args: unknown[]) => asStage(() => Reflect.apply(member, target, args));
    },
  });
