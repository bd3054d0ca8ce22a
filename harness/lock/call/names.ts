// Resolves the names in `--call`, in this order: the module's exports, globals, values that Holdfast supplies, the
// module's imports.
import type { LockContext } from "../../contracts/lock-adapter.ts";
import { didYouMean } from "../../core/config/nearest.ts";
import type { VariableReference } from "./call-syntax.ts";
import { CALL_OPTION_PLACEHOLDERS } from "./parse-call.ts";
import type { ModuleExports, ProjectImporter } from "./project.ts";
import { connectInjectedRedisClient, envConfigService, noOpStub } from "./supplied.ts";

const GLOBALS: ModuleExports = {
  Math,
  Date,
  JSON,
  Number,
  String,
  Boolean,
  Object,
  Array,
  Promise,
  Error,
  AbortSignal,
  Symbol,
  console,
  process,
};
const SUPPLIED: ModuleExports = { config: envConfigService, stub: noOpStub };

/**
 * Returns a function that resolves the variables of `--call` for one worker, and rejects on an unknown name. Methods of
 * the default export keep their `this`.
 * @throws Error if a called export is not a function
 */
export function resolveCallVariables(
  references: readonly VariableReference[],
  module: ModuleExports,
  file: string,
  project: ProjectImporter,
): (context: LockContext) => Promise<ModuleExports> {
  // Node exposes `module.exports` as the default export, whereas Holdfast's loader exposes its properties directly.
  const inner = Object(module.default ?? module) as ModuleExports;
  const found: ModuleExports = {};
  const others = new Set<string>();
  for (const { path, isCalled } of references) {
    const [name = "", ...members] = path;
    const defaultByName =
      name === "default" || (typeof module.default === "function" && module.default.name === name) ? inner : undefined;
    const value = module[name] ?? inner[name] ?? defaultByName ?? GLOBALS[name] ?? SUPPLIED[name];
    if (value === undefined) {
      others.add(name);
      continue;
    }
    const target = members.reduce<unknown>((owner, member) => (owner as ModuleExports | undefined)?.[member], value);
    if (isCalled && typeof target !== "function")
      throw new Error(
        `\`${path.join(".")}\` in ${file} is not a function. Call a function or a method that the file exports`,
      );
    const isMethod =
      members.length === 0 && !/^[A-Z]/.test(name) && typeof value === "function" && value === inner[name];
    found[name] = isMethod ? value.bind(inner) : value;
  }

  async function importName(name: string, context: LockContext): Promise<unknown> {
    const imported = await project.importName(name);
    if (imported !== undefined) return imported;
    if (name === "redis") return await connectInjectedRedisClient(context, project);
    const exported = Object.keys(module);
    const given = [...CALL_OPTION_PLACEHOLDERS, "redis", ...Object.keys(SUPPLIED)];
    throw new Error(
      `\`${name}\` is neither an export of ${file} (${exported.join(", ") || "it has none"}), nor imported there, ` +
        `nor one of ${given.join(", ")}.${didYouMean(name, [...exported, ...given])}`.replace(/\.$/, ""),
    );
  }
  return async (context) => {
    const values = { ...found };
    for (const name of others) values[name] = await importName(name, context);
    return values;
  };
}
