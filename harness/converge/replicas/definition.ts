import { relative } from "node:path";
import { z } from "zod";
import type { ReplicasDefinition } from "../../contracts/replicas.ts";
import { nearestName } from "../../core/config/nearest.ts";
import { messageOf, UsageError } from "../../core/errors.ts";
import { readModuleSource } from "../../core/text-file.ts";
import type { CrdtRef } from "../plan.ts";
import { show } from "../values.ts";
import type { LoadedAdapter } from "../world/replica.ts";
import type { Environment } from "./runtime.ts";
import { loadTransfer } from "./transfers.ts";

export const functionSchema = z.custom<(...args: never[]) => unknown>(
  (value) => typeof value === "function",
  "must be a function",
);
export const networkSchema = z.strictObject({
  order: z.enum(["none", "fifo", "causal"]).optional(),
  survivesDuplicates: z.boolean().optional(),
  survivesLoss: z.boolean().optional(),
});

const optionalFunction = functionSchema.optional();
const mockSchema = z.custom(
  (value) => typeof value === "string" || Object(value) === value,
  "must be a file's path, or an object of exports",
);
const setupSchema = z.object({
  mocks: z.record(z.string(), mockSchema, "must be an object").optional(),
  globals: z.record(z.string(), z.unknown(), "must be an object").optional(),
  env: z.record(z.string(), z.unknown(), "must be an object").optional(),
  scripts: z.array(z.string(), "must be a list of paths").optional(),
});
const definitionSchema = z.object({
  environment: z.enum(["browser", "node"], 'must be "browser" or "node"').optional(),
  ...setupSchema.shape,
  restarts: z.boolean().optional(),
  sharesModules: z.boolean().optional(),
  create: optionalFunction,
  actions: z
    .record(z.string(), functionSchema, "must be an object of functions")
    .refine((actions) => Object.keys(actions).length > 0, "needs at least one action"),
  invisibleActions: z.array(z.string(), "must be a list of action names").optional(),
  view: functionSchema,
  check: optionalFunction,
  checkAtRest: optionalFunction,
  losesNoUpdate: z.union([z.boolean(), z.array(z.string())], "must be true, or a list of action names").optional(),
  yjs: optionalFunction,
  automerge: optionalFunction,
  loro: optionalFunction,
  state: optionalFunction,
  merge: optionalFunction,
  receive: optionalFunction,
  server: optionalFunction,
  sync: optionalFunction,
  save: optionalFunction,
  load: optionalFunction,
  saveServer: optionalFunction,
  loadServer: optionalFunction,
  restoreServer: optionalFunction,
  close: optionalFunction,
  network: networkSchema
    .extend({ repeatsRequests: z.boolean().optional(), retriesRejected: z.boolean().optional() })
    .optional(),
  maxBacklog: z.int().nonnegative().optional(),
  maxOfflineMs: z.number().nonnegative().optional(),
  maxClockSkewMs: z.number().nonnegative().optional(),
  syncChangesView: z.boolean().optional(),
});

/** Creates a usage error that points to the line where the user's file defines `member`. */
export function definitionError(
  path: string,
  member: string,
  problem: string,
  place = findOptionLine(path, member),
): UsageError {
  return new UsageError(`${place}: ${problem}`, { code: "BAD_ADAPTER" });
}

/** @param unread the clause of `watchOptions`, if the module has ignored an option */
export function refuseUnreadOption(
  { name, argument = name }: Pick<CrdtRef, "name" | "argument">,
  unread: string | undefined,
): void {
  if (unread !== undefined) throw new UsageError(`${argument} ${unread}`, { code: "UNKNOWN_OPTION" });
}

/** Returns a sentence to append if an exception shows that the code expects a browser, and otherwise "". */
export const suggestBrowser = (error: unknown): string =>
  /\b(window|document|navigator|(local|session)Storage|indexedDB|location|WebSocket) is not defined/.test(
    messageOf(error),
  )
    ? '. Add `environment: "browser"` to the definition'
    : "";

function findOptionLine(path: string, member: string): string {
  const lines = readModuleSource(path).split("\n");
  const start = Math.max(
    0,
    lines.findIndex((line) => /defineReplicas\s*[(<]/.test(line)),
  );
  const pattern = new RegExp(`(^|[\\s{,"'])${member.replaceAll(/\W/g, ".")}["']?\\s*[:(,]`);
  const found = lines.findIndex((line, at) => at >= start && pattern.test(line));
  return `${relative(process.cwd(), path)}:${Math.max(start, found) + 1}`;
}

type OptionProblem = [member: string, problem: string];

function findSchemaProblem(given: unknown): OptionProblem | undefined {
  if (typeof given !== "object" || given === null)
    return ["defineReplicas", `defineReplicas needs an object with create, actions and view, but got ${show(given)}.`];
  const known = Object.keys(definitionSchema.shape);
  const unknown = Object.keys(given).find((key) => !known.includes(key));
  if (unknown !== undefined) {
    const nearest = nearestName(unknown, known);
    return [
      unknown,
      `defineReplicas has no member "${unknown}". ${nearest ? `Did you mean "${nearest}"?` : `It has ${known.join(", ")}.`}`,
    ];
  }
  const { create, environment } = given as Partial<ReplicasDefinition>;
  return create || environment ? findInvalidMember(definitionSchema, given) : ["create", "`create` is missing."];
}

function findInvalidMember(schema: z.ZodType, given: object): OptionProblem | undefined {
  const [issue] = schema.safeParse(given).error?.issues ?? [];
  if (issue === undefined) return undefined;
  const value = issue.path.reduce<unknown>((part, key) => Object(part)[key], given);
  const name = issue.path.join(".");
  return [
    String(issue.path.at(-1)),
    value === undefined ? `\`${name}\` is missing.` : `\`${name}\` is ${show(value)}: ${issue.message}.`,
  ];
}

const OPTION_DEPENDENCIES = [
  ["mocks", "environment"],
  ["globals", "environment"],
  ["env", "environment"],
  ["scripts", "environment"],
  ["restarts", "environment"],
  ["state", "merge"],
  ["merge", "state"],
  ["save", "load"],
  ["load", "save"],
  ["saveServer", "server"],
  ["saveServer", "loadServer"],
  ["loadServer", "saveServer"],
  ["restoreServer", "saveServer"],
] as const;

function findSyncOptionProblem(definition: ReplicasDefinition): OptionProblem | undefined {
  for (const [member, partner] of OPTION_DEPENDENCIES) {
    if (definition[member] && !definition[partner]) return [member, `\`${member}\` needs \`${partner}\` beside it.`];
  }
  if (definition.sharesModules && definition.environment)
    return ["sharesModules", "With `environment`, each device has its own modules. Remove `sharesModules`."];
  if (definition.network?.repeatsRequests && !definition.server)
    return [
      "repeatsRequests",
      "`repeatsRequests` needs a `server`. Messages from `send` are duplicated even without this option.",
    ];
  // An application may define only one way to sync. `server` and `receive` count as the same one, because a server may
  // push messages to its clients.
  const own = definition.server ? "server" : "receive";
  const [way, other] = (["yjs", "automerge", "loro", "state", own] as const).filter((member) => definition[member]);
  if (way === undefined)
    return [
      "sync",
      "The replicas have no way to sync. Add `yjs`, `automerge` or `loro`; `state` and `merge`; `receive`; or `server` and `sync`.",
    ];
  if (other !== undefined)
    return [other, `\`${way}\` and \`${other}\` are two ways to sync the replicas. Remove one of them.`];
  return definition.sync && way !== own
    ? ["sync", `With \`${way}\`, Holdfast syncs the replicas itself. Remove \`sync\`.`]
    : undefined;
}

function findUnknownAction(definition: ReplicasDefinition): OptionProblem | undefined {
  const names = Object.keys(definition.actions);
  for (const member of ["losesNoUpdate", "invisibleActions"] as const) {
    const given = definition[member];
    const unknown = typeof given === "object" ? given.find((name) => !names.includes(name)) : undefined;
    if (unknown !== undefined)
      return [member, `\`${member}\` names "${unknown}", and the actions are ${names.join(", ")}.`];
  }
  return undefined;
}

/** @throws UsageError if `mocks`, `globals`, `env` or `scripts` is invalid */
export function checkSetup(setup: object, path: string): void {
  const problem = findInvalidMember(setupSchema, setup);
  if (problem) throw definitionError(path, ...problem);
}

/**
 * Validates the argument of `defineReplicas`.
 * @param isOnDevice whether the definition's file was evaluated on a simulated device
 * @throws UsageError if the definition is invalid
 */
export function checkDefinition(given: unknown, path: string, isOnDevice: boolean): void {
  const definition = given as ReplicasDefinition;
  const problem = findSchemaProblem(given) ?? findSyncOptionProblem(definition) ?? findUnknownAction(definition);
  if (problem) throw definitionError(path, ...problem);
  if (definition.environment && !isOnDevice)
    throw definitionError(
      path,
      "environment",
      `\`environment\` is read before the file runs. Write it as a literal in this file: environment: "${definition.environment}"`,
    );
}

/**
 * Validates a `defineReplicas` definition, and wraps it in the adapter interface that the search uses for all CRDTs.
 * @throws UsageError if the definition is invalid
 */
export async function createAdapterFromDefinition(
  given: unknown,
  { name, path }: { name: string; path: string },
  environment?: Environment,
): Promise<LoadedAdapter> {
  checkDefinition(given, path, environment !== undefined);
  const definition = given as ReplicasDefinition;
  const { network = {}, sync, server } = definition;
  const refuse = (): never => {
    throw new UsageError(
      `${name} uses defineReplicas, but these steps were recorded with an adapter. Search again with harness converge.`,
      { code: "STALE_COUNTEREXAMPLE" },
    );
  };
  return {
    name,
    style: "mutable",
    fields: [],
    encodings: [{ name: "message", kind: "full" }],
    network,
    server: server !== undefined,
    create: refuse,
    load: refuse,
    application: {
      path,
      definition,
      environment,
      actions: Object.keys(definition.actions),
      transfer: await loadTransfer(definition, path),
      losesMessages: network.survivesLoss ?? sync !== undefined,
      // `survivesDuplicates: false` declares that every message arrives exactly once.
      assumesDelivery: sync === undefined && network.survivesLoss === undefined && network.survivesDuplicates !== false,
    },
  };
}
