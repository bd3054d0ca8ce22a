import { createRequire } from "node:module";
import type { Sim, SimulationDefinition } from "../../contracts/simulation.ts";
import { withRealFileSystem } from "../../core/disk.ts";
import { resolveDistFile } from "../../core/folders.ts";
import type { LoaderHost } from "./loader.ts";
import type { Scene } from "./scene.ts";

/** Options of `harness app`, as code gives them. */
export type AppInVirtualTime = Readonly<Record<string, unknown>>;

export interface AppPlace {
  scene: Scene;
  host: LoaderHost;
  /** Commands run in the folder of this file. */
  file: string;
}

/** The trial of `harness app` as a simulation. */
export interface AppDriver {
  simulateApp(sim: Sim, options: AppInVirtualTime, place: AppPlace): Promise<void>;
  defineApp(options: AppInVirtualTime, place: AppPlace): SimulationDefinition;
}

/** Loads a file of the build in the middle of a simulation, where `import()` would take real time. */
export const loadBuiltFile = <Module>(host: LoaderHost, path: string): Module =>
  host.outside(() => withRealFileSystem(() => createRequire(import.meta.url)(resolveDistFile(path))));

let driver: AppDriver | undefined;

/** Few simulations need it, so it is a file of its own in the build. */
export function loadAppDriver(host: LoaderHost): AppDriver {
  driver ??= loadBuiltFile<AppDriver>(host, "harness/commands/app/virtual/entry.js");
  return driver;
}
