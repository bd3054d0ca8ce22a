import { existsSync, realpathSync, statSync } from "node:fs";
import { join, relative, resolve, sep } from "node:path";
import { simulationRegistry } from "../../../workloads/simulations/registry.ts";
import { didYouMean } from "../../core/config/nearest.ts";
import { UsageError } from "../../core/errors.ts";
import { resolveDistFile } from "../../core/folders.ts";
import { refuseLargeFile } from "../../core/text-file.ts";
import { formatProgramName } from "../../results/tested.ts";
import type { AppInVirtualTime } from "../../simulation/scene/app-driver.ts";
import type { SimulationRef } from "../../simulation/scene/definition.ts";

export interface NamedSimulation extends SimulationRef {
  /** The simulation's name in commands and tests: a built-in name, or a path relative to the working directory. */
  name: string;
}

/**
 * Identifies a simulation in a counterexample file or generated test: by name or path, or by the options of
 * `harness app`.
 */
export type StoredSimulation = string | { app: AppInVirtualTime };

export const toStoredSimulation = ({ name, app }: NamedSimulation): StoredSimulation => (app ? { app } : name);

/** The sources of a shipped simulation. They are not compiled, because `harness init` copies them. */
export const builtInSimulationFolder = (name: string): string => resolveDistFile(`workloads/simulations/${name}`);

const listShipped = (): string[] => simulationRegistry.flatMap(({ name }) => [name, `broken/${name}`]);

export const isBuiltInSimulation = (name: string): boolean => listShipped().includes(name);

/**
 * Resolves a simulation's name or path to its file and export.
 * @param text `rate-limiter`, `broken/rate-limiter`, `./mail.sim.ts`, or `./mail.sim.ts#name` for a named export
 */
export function findSimulation(text: StoredSimulation, cwd: string): NamedSimulation {
  if (typeof text !== "string") {
    const { command = [], role = [] } = text.app;
    const name = formatProgramName([command].flat().map(String), role);
    return { name, file: join(realpathSync(cwd), "package.json"), member: "default", app: text.app };
  }
  const names = listShipped();
  if (names.includes(text)) {
    const name = text.replace("broken/", "");
    return {
      name: text,
      file: join(builtInSimulationFolder(name), `${name}.sim.ts`),
      member: name === text ? "default" : "broken",
    };
  }
  const [, path = text, member] = (existsSync(resolve(cwd, text)) ? null : /^(.+)#([\w$]+)$/.exec(text)) ?? [];
  const file = resolve(cwd, path);
  if (!statSync(file, { throwIfNoEntry: false })?.isFile()) {
    const hint = /[.]/.test(text) ? "" : didYouMean(text, names);
    throw new UsageError(
      `There is no simulation "${text}": ${file} is not a file.${hint} \`harness list simulations\` shows the built-in ones.`,
      {
        code: "NO_FILE",
      },
    );
  }
  refuseLargeFile(file);
  const way = relative(cwd, file).replaceAll(sep, "/");
  const name = `${way.startsWith("../") ? "" : "./"}${way}${member ? `#${member}` : ""}`;
  return { name, file: realpathSync(file), member: member ?? "default" };
}

/** Whether agents may run a simulation: it must be built in, or its real path must be inside the working directory. */
export const canRunOnRemoteAgents = ({ name, file }: NamedSimulation, cwd: string): boolean =>
  isBuiltInSimulation(name) || relative(realpathSync(cwd), file).split(sep)[0] !== "..";
