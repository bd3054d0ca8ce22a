// The simulation that `harness init` makes from a run of `harness app`.
import { join, relative, sep } from "node:path";
import { chooseAppRunMode } from "../../commands/app/modes.ts";
import { listUnsupportedFaults, unsupportedRunError } from "../../commands/app/obstacles.ts";
import { readPostgresSetup } from "../../commands/app/postgres.ts";
import type { StoredAppArguments } from "../../commands/app/stored-options.ts";
import { extractServiceOptions } from "../../commands/app/virtual/read-options.ts";
import { appOptionTable } from "../../commands/config/option-tables.ts";
import type { Template } from "../../commands/templates/templates.ts";
import { flagName, resolveOptions } from "../../core/config/option.ts";
import { chooseFaults } from "../../jobs/virtual/faults.ts";

/** @param folder where the file goes. The run was started in `cwd` */
export function makeSimulationFile({ options, command }: StoredAppArguments, cwd: string, folder: string): Template {
  const wayTo = (path: string) => relative(folder, join(cwd, path)).replaceAll(sep, "/");
  const { postgres, ...app } = extractServiceOptions(options, command);
  const { onlyFaults, skipFaults } = options;
  const [missing] = listUnsupportedFaults(chooseAppRunMode({ ...options, virtual: ["true"] }), options);
  if (missing) throw unsupportedRunError(missing);
  const { values } = resolveOptions(appOptionTable, [
    { kind: "flag", nameOf: flagName, texts: { onlyFaults, skipFaults } },
  ]);
  const setup = typeof postgres === "string" ? readPostgresSetup(postgres, cwd) : undefined;
  const relocate = (step: unknown) => (typeof step === "string" ? `./${wayTo(step)}` : step);
  const definition = {
    postgres: Array.isArray(setup) ? setup.map(relocate) : relocate(setup),
    faults: options.faults?.join() === "none" ? "none" : chooseFaults(values.onlyFaults, values.skipFaults),
  };
  const format = (fields: object, indent: string) =>
    Object.entries(fields)
      .filter(([, value]) => value !== undefined)
      .map(
        ([name, value]) =>
          `${indent}${name}: ${Array.isArray(value) ? `[${value.map((one) => JSON.stringify(one)).join(", ")}]` : JSON.stringify(value)},`,
      )
      .join("\n");
  const contents = `import { defineSimulation, simulateApp } from "holdfast";

export default defineSimulation(
  async (sim) => {
    // Stubs for other services go here: sim.service("pay.example", () => Response.json({ ok: true }));

    // This starts the program, gives it work under faults, and judges it as harness app does.
    await simulateApp(sim, {
${format({ cwd: wayTo(".") || undefined, ...app }, "      ")}
    });

    // The faults are healed, and the processes still run. Assert here what else must hold.
  },
  {
${format(definition, "    ")}
  },
);
`;
  return { path: "service.sim.mjs", does: "the latest run of harness app, as a simulation", contents };
}
