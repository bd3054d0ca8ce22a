import { relative } from "node:path";
import { z } from "zod";
import type { AppScenario } from "../../contracts/app-scenario.ts";
import { HarnessError, messageOf } from "../../core/errors.ts";
import { findUserCodeLocation } from "../../traffic/places/places.ts";
import { findScenarioFile, scenarioError } from "./file.ts";
import type { ScenarioOutline } from "./trial.ts";

export type LoadedScenario = AppScenario<unknown> & {
  /** Whether every outside host that `services` omits gets a stub that answers with a success. */
  hasDefaultStubs?: boolean;
  /** The facts that the user declared with `--assume`. */
  assume?: Readonly<Record<string, boolean>> | undefined;
};

const functionSchema = z.custom((value) => typeof value === "function", "must be a function");
const answerSchema = z.union([z.literal(["smtp", "smtp-starttls"]), functionSchema]);
const stubOptionsSchema = z.strictObject({
  answer: answerSchema.optional(),
  idempotencyKey: functionSchema.optional(),
  rejectsChangedParameters: z.boolean().optional(),
});
const stubSchema = z.union(
  [answerSchema, stubOptionsSchema],
  'must be a function, "smtp", "smtp-starttls", or { answer(request), idempotencyKey(call), rejectsChangedParameters }',
);
const scenarioSchema = z.strictObject({
  setup: functionSchema.optional(),
  actions: z.record(z.string(), functionSchema).refine((actions) => Object.keys(actions).length > 0, "has no action"),
  observe: functionSchema.optional(),
  services: z.record(z.string().regex(/^[\w.-]+(:\d+)?$/), stubSchema).optional(),
  idempotent: z.array(z.string()).optional(),
  ignore: z.array(z.string()).optional(),
});

type Importer = (path: string) => Promise<unknown>;

async function readExports(written: string, cwd: string, evaluate: Importer) {
  const { path, member } = findScenarioFile(written, cwd);
  const exports = await evaluate(path).catch((error: unknown) => {
    throw toScenarioError(`${written} could not be loaded`, error, cwd);
  });
  return { loaded: Object(exports) as Record<string, unknown>, member };
}

/**
 * Loads a scenario file that accompanies `--tests` or a job. Such a file may export only `services` and `ignore`.
 * @throws UsageError
 */
export async function loadStubsAndIgnores(written: string, cwd: string, evaluate: Importer): Promise<StubsAndIgnores> {
  const { loaded, member = "default" } = await readExports(written, cwd, evaluate);
  const given = loaded[member] ?? (member === "default" ? { ...loaded } : undefined);
  const { error } = scenarioSchema.pick({ services: true, ignore: true }).safeParse(given);
  if (!error) return given as StubsAndIgnores;
  throw scenarioError(
    `With --tests, --start or --bullmq, ${written} may export only { services, ignore }: ${messageOf(error)}.`,
  );
}

export type StubsAndIgnores = Pick<LoadedScenario, "services" | "ignore">;

export const summarizeScenarios = (scenarios: ReadonlyMap<string, LoadedScenario>): ScenarioOutline[] =>
  [...scenarios].map(([name, { actions, idempotent = [], ignore = [], services = {} }]) => ({
    name,
    actions: Object.keys(actions),
    idempotent,
    ignore,
    hosts: Object.keys(services),
  }));

/** Loads the scenario file, and returns its scenarios by export name. @throws UsageError */
export async function loadScenarios(
  written: string,
  cwd: string,
  evaluate: Importer,
): Promise<Map<string, LoadedScenario>> {
  const { loaded, member } = await readExports(written, cwd, evaluate);
  const exports = "actions" in loaded ? { default: loaded } : loaded;
  const objects = Object.keys(exports).filter((name) => typeof exports[name] === "object");
  const withActions = objects.filter((name) => "actions" in Object(exports[name]));
  const chosen = member ?? (objects.includes("default") ? "default" : undefined);
  const names = chosen === undefined ? withActions : objects.filter((name) => name === chosen);
  if (names.length > 0) return new Map(names.map((name) => [name, validateScenario(exports[name], name, written)]));
  const next =
    withActions.length > 0 ? `It has ${withActions.join(", ")}.` : "Write `export default { actions: { … } }`.";
  throw scenarioError(`--scenario ${written}: the file exports no such scenario. ${next}`);
}

function validateScenario(value: unknown, name: string, written: string): LoadedScenario {
  const refuse = (problem: string) => scenarioError(`The scenario "${name}" of ${written} is wrong: ${problem}.`);
  const { error } = scenarioSchema.safeParse(value);
  if (error) throw refuse(`${messageOf(error)}. Its members are ${Object.keys(scenarioSchema.shape).join(", ")}`);
  const scenario = value as LoadedScenario;
  const stray = scenario.idempotent?.find((action) => !Object.hasOwn(scenario.actions, action));
  if (stray !== undefined) throw refuse(`\`idempotent\` lists "${stray}", which is not one of its actions`);
  return scenario;
}

/** Wraps an error thrown by the user's scenario code in a usage error that names the source line. */
export function toScenarioError(what: string, error: unknown, cwd: string, more: readonly string[] = []): Error {
  if (error instanceof HarnessError) return error;
  const place = findUserCodeLocation(Object(error).stack);
  return scenarioError(
    [`${what}${place ? ` at ${relative(cwd, place)}` : ""}: ${messageOf(error)}`, ...more].join("\n"),
  );
}
