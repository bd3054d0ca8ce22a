import { existsSync, readdirSync } from "node:fs";
import { dirname, join, resolve } from "node:path";
import { messageOf, UsageError } from "../core/errors.ts";
import { parseJson, readTextFile, tryReadJsonFile } from "../core/text-file.ts";
import { withAbsoluteModulePaths } from "./module-paths.ts";

/** How error messages name the run that each kind of plan belongs to. */
const plans = {
  lock: "a lock run",
  converge: "a convergence run",
  matrix: "a matrix",
  compare: "a comparison",
  app: "a run of `harness app`",
} as const;
type PlanKind = keyof typeof plans;

const PLAN_SCHEMA = "harness.plan/1";

/**
 * Reads a stored plan of one kind.
 * @throws UsageError if the file is something else. The message says what it is, and what to do.
 */
export function readStoredPlan<Plan>(file: string, kind: PlanKind, parse: (value: unknown) => Plan): Plan {
  return parsePlan(readText(file), { file, kind, parse });
}

/** Parses and validates the text of a stored plan file. */
export function parsePlan<Plan>(
  text: string,
  { file, kind, parse }: { file: string; kind: PlanKind; parse: (value: unknown) => Plan },
): Plan {
  const refused = (problem: string, isPlan = false) =>
    new UsageError(`${file} is not ${isPlan ? `the plan of ${plans[kind]}` : "a plan"}: ${problem}.`, {
      code: "BAD_PLAN",
    });
  let value: unknown;
  try {
    value = parseJson(text);
  } catch (error) {
    throw refused(`${messageOf(error)}. Use the plan.json of another run`);
  }
  if (schemaOf(value) !== PLAN_SCHEMA || kindOf(value) !== kind)
    throw refused(
      `it is ${describeJsonFileKind(value)}. ${whatToDoWith(value, file)}`,
      schemaOf(value) === PLAN_SCHEMA,
    );
  try {
    return parse(withAbsoluteModulePaths(value, file));
  } catch (error) {
    throw refused(`it is damaged, ${messageOf(error)}. Use the plan.json of another run`, true);
  }
}

/** The kind of a plan. Undefined if the value is not a plan. */
export function kindOfPlan(value: unknown): PlanKind | undefined {
  const kind = kindOf(value);
  return schemaOf(value) === PLAN_SCHEMA && isPlanKind(kind) ? kind : undefined;
}

export const isCounterexample = (value: unknown): boolean =>
  schemaOf(value)?.startsWith("harness.counterexample/") === true;

/** Says what a value from a JSON file is: `a result`, `the plan of a matrix`, `a list`. */
export function describeJsonFileKind(value: unknown): string {
  if (Array.isArray(value)) return "a list";
  if (typeof value !== "object" || value === null) return `the value ${JSON.stringify(value)}`;
  const schema = schemaOf(value);
  if (schema === undefined) return 'a document without the "schema" field that all Holdfast files have';
  const [, name = "", version = ""] = /^harness\.([a-z-]+)\/(\d+)$/.exec(schema) ?? [];
  const known = { result: "a result", counterexample: "a counterexample", cell: "the result of a single matrix cell" };
  if (name === "history") return "a history";
  if (name === "plan" && schema === PLAN_SCHEMA) {
    const kind = kindOf(value);
    return isPlanKind(kind) ? `the plan of ${plans[kind]}` : `a plan of the unknown kind ${JSON.stringify(kind)}`;
  }
  if (name === "plan") return `a plan in format version ${version}, but this version of Holdfast reads only version 1`;
  return known[name as keyof typeof known] ?? `a document of schema "${schema}"`;
}

/** Says what to do with a document that is not the wanted plan. */
function whatToDoWith(value: unknown, file: string): string {
  const folder = dirname(file);
  const schema = schemaOf(value) ?? "";
  if (isCounterexample(value)) return "Run it again with harness replay";
  if (schema.startsWith("harness.result/")) {
    const ofLock = kindOf(value) === "lock" && existsSync(join(folder, "plan.json"));
    return ofLock ? `Name its folder, ${folder}` : again(value, folder);
  }
  if (/^harness\.plan\/\d+$/.test(schema) && schema !== PLAN_SCHEMA)
    return "Use the version of Holdfast that wrote it, or a newer one";
  if (schema === PLAN_SCHEMA && kindOf(value) === "matrix")
    return `Name the plan of one of its cells (${join(folder, "cells", "*", "plan.json")}), or rerun the whole matrix${commandIn(folder)}`;
  if (schema === PLAN_SCHEMA) return again(undefined, folder);
  return "Name the folder of a run, or its plan.json";
}

/** Says how to repeat a run: with its command, or with one of its counterexamples. */
function again(result: unknown, folder: string): string {
  const counterexample = counterexamplesIn(folder)[0];
  const command = commandOf(result) ?? storedCommand(folder);
  const whole = command === undefined ? "Repeat the run with its original command" : `Run it again with: ${command}`;
  if (counterexample === undefined) return whole;
  return `Name one of its counterexamples, such as ${counterexample}, or repeat the whole run${command === undefined ? "" : ` with: ${command}`}`;
}

const commandIn = (folder: string): string => {
  const command = storedCommand(folder);
  return command === undefined ? "" : ` with: ${command}`;
};

function counterexamplesIn(folder: string): string[] {
  const place = join(folder, "counterexamples");
  if (!existsSync(place)) return [];
  return readdirSync(place)
    .filter((name) => name.endsWith(".json"))
    .sort()
    .map((name) => join(place, name));
}

const storedCommand = (folder: string): string | undefined => commandOf(tryReadJsonFile(join(folder, "result.json")));

function commandOf(result: unknown): string | undefined {
  const replay = fieldOf(result, "replay");
  return typeof replay === "string" && replay !== "" ? `npx ${replay.replace(/^npx /, "")}` : undefined;
}

function readText(file: string): string {
  try {
    return readTextFile(file);
  } catch (error) {
    const folder = dirname(file);
    const command = storedCommand(folder);
    const next =
      command === undefined
        ? (suggestRunFolder(folder) ?? "Name the folder of a run, or a plan.json")
        : `This run stored no plan. Run it again with: ${command}`;
    const missing = (error as NodeJS.ErrnoException).code === "ENOENT";
    throw new UsageError(
      missing ? `There is no plan at ${file}. ${next}.` : `The plan ${file} cannot be read: ${messageOf(error)}.`,
      { code: "NO_PLAN" },
    );
  }
}

/** A hint for a user who passed the parent of several run folders instead of one run. */
export function suggestRunFolder(folder: string): string | undefined {
  const latest = join(folder, "latest");
  if (!existsSync(latest)) return undefined;
  return `${resolve(folder)} contains several runs. Choose one of them, such as ${latest}`;
}

const schemaOf = (value: unknown): string | undefined => {
  const schema = fieldOf(value, "schema");
  return typeof schema === "string" ? schema : undefined;
};
const kindOf = (value: unknown): unknown => fieldOf(value, "kind");

function fieldOf(value: unknown, name: string): unknown {
  return typeof value === "object" && value !== null ? (value as Record<string, unknown>)[name] : undefined;
}

const isPlanKind = (kind: unknown): kind is PlanKind => typeof kind === "string" && Object.hasOwn(plans, kind);
