import { existsSync } from "node:fs";
import { dirname, resolve } from "node:path";
import { z } from "zod";
import { fillSecretsIn } from "../../core/config/secret-variables.ts";
import { messageOf, UsageError } from "../../core/errors.ts";
import { markSecretsIn } from "../../core/secrets.ts";
import { parseJson, readTextFile } from "../../core/text-file.ts";
import { tryOr } from "../../core/try-or.ts";
import { faultScheduleSchema } from "../../results/simulation-schema.ts";
import { callExplore, type RegressionTest } from "../regression-test.ts";
import { findSimulation, type NamedSimulation, storeSimulation } from "./find.ts";

export const COUNTEREXAMPLE_FILE = "counterexample.json";
export const TIMELINE_FILE = "timeline.txt";
const SCHEMA = "harness.simulation-counterexample/1";

const knownSchema = faultScheduleSchema.extend({ property: z.string() });
export const storedSimulationSchema = z.union([z.string(), z.strictObject({ app: z.record(z.string(), z.unknown()) })]);
const storedSchema = knownSchema.extend({ schema: z.literal(SCHEMA), simulation: storedSimulationSchema });

/** A schedule that once violated a property of a simulation. */
export type KnownCounterexample = z.infer<typeof knownSchema>;

export const counterexampleText = (simulation: NamedSimulation, known: KnownCounterexample): string =>
  `${JSON.stringify(markSecretsIn({ schema: SCHEMA, simulation: storeSimulation(simulation), ...known }), null, 2)}\n`;

/** The tests that 0.4.0 emitted have each text of a list as an object of its characters: `{ 0: "a", 1: "b" }`. */
const emittedText = z.union([
  z.string(),
  z.record(z.string().regex(/^\d+$/), z.string()).transform((characters) => Object.values(characters).join("")),
]);
const givenSchema = knownSchema.extend({
  trial: z.array(emittedText).optional(),
  bookkeeping: z.array(emittedText).optional(),
});

/** @throws UsageError */
export function parseKnown(given: unknown): KnownCounterexample {
  const parsed = givenSchema.safeParse(given);
  if (parsed.success) return fillSecretsIn(parsed.data);
  throw new UsageError(`This is not a valid simulation counterexample: ${messageOf(parsed.error)}.`, {
    code: "BAD_SCHEDULE",
  });
}

/** Whether a file is the counterexample of a simulation, of whichever version, and also if it is damaged. */
export function isOfSimulation(path: string): boolean {
  return tryOr(() => /\bschema["']?\s*:\s*["']harness\.simulation-counterexample\\?\//.test(readTextFile(path)), false);
}

function readStored(path: string): z.infer<typeof storedSchema> {
  const refused = (problem: string, next = "Restore the file, or search again with harness explore") =>
    new UsageError(`${path} cannot be read as a counterexample: ${problem}. ${next}.`, { code: "BAD_SCHEDULE" });
  let value: unknown;
  try {
    value = parseJson(readTextFile(path));
  } catch (error) {
    throw refused(messageOf(error));
  }
  const parsed = storedSchema.safeParse(value);
  if (parsed.success) return fillSecretsIn(parsed.data);
  const { schema } = Object(value);
  if (schema === SCHEMA) throw refused(messageOf(parsed.error));
  throw refused(
    `its schema is ${JSON.stringify(schema)}, not "${SCHEMA}"`,
    "Perhaps a newer version of Holdfast wrote it",
  );
}

/** @throws UsageError if the file is damaged, or its simulation is gone */
export function readCounterexample(
  path: string,
  cwd: string,
): { simulation: NamedSimulation; known: KnownCounterexample } {
  const { schema: _, simulation, ...known } = readStored(path);
  if (typeof simulation !== "string") return { simulation: findSimulation(simulation, cwd), known };
  // The path begins in the folder of the search. That is this one, or one above the file.
  const has = (folder: string) => existsSync(resolve(folder, simulation.replace(/#[\w$]+$/, "")));
  let base = has(cwd) ? cwd : dirname(path);
  while (!has(base) && dirname(base) !== base) base = dirname(base);
  return {
    simulation: findSimulation(has(base) && simulation.startsWith(".") ? resolve(base, simulation) : simulation, cwd),
    known,
  };
}

/** A test that fails while the simulation has this violation. */
export const makeSimulationTest = (
  simulation: NamedSimulation,
  counterexample: KnownCounterexample,
): RegressionTest => ({
  title: counterexample.property,
  comment: [
    "This runs one schedule. If it passes, a search follows, because the code may have changed its commands since the schedule was recorded.",
  ],
  timeoutMs: 600_000,
  ...callExplore({ simulation: storeSimulation(simulation) }, { counterexample }),
});
