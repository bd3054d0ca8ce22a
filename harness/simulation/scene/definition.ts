import assert from "node:assert";
import { z } from "zod";
import { defineScenario } from "../../contracts/app-scenario.ts";
import { COMMAND_FAULTS, describeRenamedFault } from "../../contracts/search-faults.ts";
import { defineSimulation, type Sim, type SimulationDefinition } from "../../contracts/simulation.ts";
import { HarnessError, messageOf, UsageError } from "../../core/errors.ts";
import { postgresSetupSchema } from "../../postgres/setup.ts";
import { findUserSourceLocation, instrumentAssert, readAssertionSource } from "../../search/properties.ts";
import { type AppInVirtualTime, loadAppDriver } from "./app-driver.ts";
import { Loader, type LoaderHost } from "./loader.ts";
import { redisLayoutSchema } from "./redis-layout.ts";
import type { Scene } from "./scene.ts";
import { watchedVitest } from "./vitest.ts";

/** A simulation: a file, and the name of one of its exports. */
export interface SimulationRef {
  file: string;
  member: string;
  /**
   * If set, these `harness app --virtual` options define the simulation, and `file` is only the base for relative
   * paths.
   */
  app?: AppInVirtualTime | undefined;
}

/** Parses a simulation's `start` option, a date or an ISO time. A time without a zone is read as UTC. */
const startSchema = z
  .union([z.date(), z.iso.datetime({ offset: true, local: true }), z.iso.date()], {
    error: ({ input }) => `${JSON.stringify(input)} is not a time such as "2026-03-29T00:59:00Z"`,
  })
  .transform((start) => new Date(typeof start === "string" && /T[\d:.]+$/.test(start) ? `${start}Z` : start))
  .refine((start) => start.getTime() >= 0, "the time is before 1970");

const optionsSchema = z.strictObject({
  redis: redisLayoutSchema.optional(),
  postgres: postgresSetupSchema.optional(),
  start: startSchema.optional(),
  faults: z.union([z.literal("none"), z.array(z.enum(COMMAND_FAULTS))]).optional(),
  schedules: z.int().positive().optional(),
});

export type CheckedOptions = z.infer<typeof optionsSchema>;

/**
 * The exports of `import "holdfast"` inside a simulation. The rest of the API is omitted, because it starts real
 * processes.
 */
export const LIBRARY = { defineScenario, defineSimulation };

let watched: Scene | undefined;
const wantsPlace = () => !watched!.isChecking;
const called = (place: string) => watched!.checked.add(readAssertionSource(place));
const ASSERT = {
  assert: instrumentAssert(assert, wantsPlace, called),
  "assert/strict": instrumentAssert(assert.strict, wantsPlace, called),
};

/**
 * The substitute modules for the simulation's test code. `node:assert` and vitest are instrumented, so that each
 * assertion is reported as a property.
 */
function providedTo(scene: Scene, file: string, host: LoaderHost): LoaderHost["provided"] {
  watched = scene;
  return {
    ...host.provided,
    ...ASSERT,
    holdfast: {
      ...LIBRARY,
      simulateApp: (sim: Sim, options: AppInVirtualTime) =>
        loadAppDriver(host).simulateApp(sim, options, { scene, host, file }),
    },
    get vitest() {
      return watchedVitest(file, host, wantsPlace, called);
    },
  };
}

/**
 * Evaluates a simulation's file afresh, and returns its definition.
 * @throws UsageError if the file does not export a simulation
 */
export async function loadDefinition(
  { file, member, app }: SimulationRef,
  scene: Scene,
  host: LoaderHost,
): Promise<SimulationDefinition> {
  if (app) return loadAppDriver(host).defineApp(app, { scene, host, file });
  const refused = (message: string) => new UsageError(`${file} ${message}`, { code: "BAD_SIMULATION" });
  let exports: Record<string, SimulationDefinition | undefined>;
  try {
    const provided = providedTo(scene, file, host);
    exports = Object(await new Loader({ ...host, provided }).start(file));
  } catch (error) {
    if (error instanceof HarnessError) throw error;
    const place = findUserSourceLocation((error as Error | undefined)?.stack);
    throw refused(`could not be loaded: ${messageOf(error)}${place ? ` (${place})` : ""}`);
  }
  const definition =
    member === "default" && "simulate" in exports ? (exports as unknown as SimulationDefinition) : exports[member];
  if (typeof definition?.simulate === "function") return definition;
  if (member !== "default") throw refused(`exports no simulation named "${member}".`);
  throw refused(
    "is not a simulation. Write `export default defineSimulation(async (sim) => { ... })`. For a lock, use --lock FILE.",
  );
}

/**
 * Validates the options of `defineSimulation`.
 * @throws UsageError if they are invalid
 */
export function checkOptions(
  { simulate: _, ...options }: SimulationDefinition,
  { file }: SimulationRef,
): CheckedOptions {
  const parsed = optionsSchema.safeParse(options);
  if (parsed.success) return parsed.data;
  const renamed = [options.faults].flat().flatMap((name) => describeRenamedFault(name) ?? []);
  if (renamed.length > 0) throw new UsageError(`${file}: ${renamed.join(", and ")}.`, { code: "BAD_SIMULATION" });
  throw new UsageError(
    `${file}: the options of defineSimulation are invalid: ${messageOf(parsed.error)}. The options are redis (a list of { address, replicaOf, sameAs }), postgres (its setup), start (a time), schedules (a number) and faults ("none", or a list of ${COMMAND_FAULTS.join(", ")}).`,
    { code: "BAD_SIMULATION" },
  );
}
