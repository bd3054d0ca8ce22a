import { createRequire } from "node:module";
import type { Sim, SimulationDefinition } from "../../contracts/simulation.ts";
import { withRealFileSystem } from "../../core/disk.ts";
import { resolveDistFile } from "../../core/folders.ts";
import type { LoaderHost } from "./loader.ts";
import type { Scene } from "./scene.ts";

/** The options of `harness app`, passed as an object instead of command-line flags. */
export type AppInVirtualTime = Readonly<Record<string, unknown>>;

export interface AppPlace {
  scene: Scene;
  host: LoaderHost;
  /** The simulation's file, whose directory is the working directory for the program's commands. */
  file: string;
}

/** Runs the `harness app` test inside a simulation. */
export interface AppDriver {
  simulateApp(sim: Sim, options: AppInVirtualTime, place: AppPlace): Promise<void>;
  defineApp(options: AppInVirtualTime, place: AppPlace): SimulationDefinition;
}

/** Loads a file of the build in the middle of a simulation, where `import()` would take real time. */
export const loadBuiltFile = <Module>(host: LoaderHost, path: string): Module =>
  host.outside(() => withRealFileSystem(() => createRequire(import.meta.url)(resolveDistFile(path))));

let driver: AppDriver | undefined;

/** Lazily loads the `harness app` driver. It is a separate bundle, because few simulations need it. */
export function loadAppDriver(host: LoaderHost): AppDriver {
  driver ??= loadBuiltFile<AppDriver>(host, "harness/commands/app/virtual/entry.js");
  return driver;
}
