// Lists the objects that may have a lock's functions: the module, its exports, their instances, and what its factories
// return.
import {
  isInjectedRedisClient,
  listImports,
  type ModuleExports,
  type ProjectImporter,
  readSource,
} from "../imports.ts";
import { type ArgumentGuessContext, flattenParameters, guessArguments, guessParameterRole } from "./arguments.ts";
import { guessConstructorCalls, toSetupStatements } from "./instances.ts";
import { isClass, readFunctionParameters } from "./parameters.ts";

export interface CandidateLockObject {
  /** The statements that create the object. */
  setup: string[];
  /** The source text that precedes a method's name in a call, such as `locks.`. Empty for a module's own exports. */
  prefix: string;
  /** The object whose methods are tried, or its prototype if it could not be created. */
  value: unknown;
  /** True if the object is constructed with the lock name, so that its methods take no name. */
  hasName?: boolean;
}

export interface LoadedLockModule {
  file: string;
  module: ModuleExports;
  project: ProjectImporter;
  /** Runs statements of `--call`, and returns the value of a variable after them. Undefined: they fail. */
  evaluate(statements: readonly string[], variable: string): Promise<unknown>;
}

const FACTORY =
  /^(create|make|build|get|use|init|new|setup|redis)\w*(lock|mutex|lease)|factory$|lock(er|service|manager|provider)$|^(getInstance|create|default)$/i;
const STARTER =
  /^(init|initiali[sz]e|connect|setup|configure)$|^(init|connect|set|configure|create|ensure|start)\w*(redis|client|lock(er|s|Manager|Service)|redlock)/i;
/** An expression for an owner id that is generated once per worker. */
const WORKER_ID = "String(Math.random())";

/** The members of an object and of its prototypes. Getters are not run. */
export function listObjectMembers(value: unknown): [string, unknown][] {
  if (Object(value) !== value || value === Object.prototype || value === Function.prototype) return [];
  // Skip Redis clients, whose hundreds of methods take a key and could be mistaken for lock functions.
  if (Object.hasOwn(value as object, "sendCommand")) return [];
  const own = Object.entries(Object.getOwnPropertyDescriptors(value))
    .filter(([name]) => /^[a-z][\w$]*$/i.test(name) && !["constructor", "prototype"].includes(name))
    .map(([name, descriptor]): [string, unknown] => [name, descriptor.value]);
  return [...own, ...listObjectMembers(Object.getPrototypeOf(value))];
}

export async function* listCandidateLockObjects(lock: LoadedLockModule): AsyncGenerator<CandidateLockObject> {
  const situation: ArgumentGuessContext = { source: readSource(lock.file), offers: [], tokens: [WORKER_ID] };
  const owners: CandidateLockObject[] = [];
  for await (const owner of expand({ setup: [], prefix: "", value: lock.module }, situation, lock, 0)) {
    owners.push(owner);
    yield owner;
  }
  // Try startup methods such as `connect()` last, because they permanently change the module's state.
  for (const owner of owners)
    for (const start of listStarters(listObjectMembers(owner.value), owner.prefix, situation))
      yield { ...owner, setup: [...owner.setup, start] };
  for (const name of listImports(lock.file).keys()) {
    if (isInjectedRedisClient(name, lock.file) || name === "createClient") continue;
    if (!STARTER.test(name) && !/redis|valkey|client|cache/i.test(name)) continue;
    const value = await lock.project.importName(name).catch(() => undefined);
    const starters = [
      ...(typeof Object(value).connect === "function" ? [`${name}.connect()`] : []),
      ...listStarters([[name, value]], "", situation),
      ...listStarters(listObjectMembers(value), `${name}.`, situation),
      ...(Object(value).getInstance
        ? listStarters(listObjectMembers(Object(value).prototype), `${name}.getInstance().`, situation)
        : []),
    ];
    for (const start of new Set(starters)) yield* owners.map((owner) => ({ ...owner, setup: [start, ...owner.setup] }));
  }
}

const listStarters = (
  members: readonly [string, unknown][],
  prefix: string,
  situation: ArgumentGuessContext,
): string[] =>
  members
    .filter(([name, value]) => STARTER.test(name) && typeof value === "function")
    .map(([name, value]) => `${prefix}${name}(${guessArguments(readFunctionParameters(value) ?? [], situation)[0]})`);

async function* expand(
  owner: CandidateLockObject,
  situation: ArgumentGuessContext,
  lock: LoadedLockModule,
  depth: number,
): AsyncGenerator<CandidateLockObject> {
  yield owner;
  if (depth === 2) return;
  // Prefer instances that the application builds itself to classes whose constructor arguments must be guessed.
  const rank = ([name, value]: [string, unknown]) =>
    2 * Number(/lock|mutex|lease|promises/i.test(name)) - Number(isClass(value));
  // Skip an export's inner objects, such as `service.redlock`, because testing them would bypass the application's
  // code.
  const members = listObjectMembers(owner.value).filter(
    ([name]) => depth === 0 || name === "promises" || FACTORY.test(name),
  );
  for (const [member, value] of members.sort((a, b) => rank(b) - rank(a))) {
    const name = (depth === 0 && member === "default" && isClass(value) && Object(value).name) || owner.prefix + member;
    if (Object(value) !== value || Object(value).prototype instanceof Error) continue;
    if (typeof value === "object" || isClass(value))
      yield* expand({ ...owner, prefix: `${name}.`, value }, situation, lock, depth + 1);
    if (typeof value !== "function" || !(isClass(value) || FACTORY.test(member))) continue;
    const parameters = readFunctionParameters(value) ?? [];
    const hasName = flattenParameters(parameters).some(
      (parameter) => guessParameterRole(parameter) === "name" && !parameter.hasDefault,
    );
    const given: ArgumentGuessContext = hasName
      ? { ...situation, offers: ["name", "ttl"], tokens: ["token"] }
      : situation;
    const variable = hasName ? "mutex" : "locks";
    const ways = isClass(value)
      ? (await guessConstructorCalls({ name, value }, given, lock)).map((construction) =>
          toSetupStatements(construction, variable),
        )
      : guessArguments(parameters, given)
          .slice(0, 3)
          .map((args) => [`${variable} = ${name}(${args})`]);
    for (const statements of ways) {
      const setup = [...owner.setup, ...statements];
      let made = await lock.evaluate(setup, variable);
      if (typeof made === "function") {
        // If a factory returned a function, try it first as the lock function, and then as another factory.
        yield { setup: [...setup, `withLock = ${variable}`], prefix: "", value: { withLock: made }, hasName };
        setup.push(`${variable} = ${variable}(${guessArguments(readFunctionParameters(made) ?? [], situation)[0]})`);
        made = await lock.evaluate(setup, variable);
      }
      yield* expand(
        { setup, prefix: `${variable}.`, value: made ?? value.prototype, hasName },
        situation,
        lock,
        depth + 1,
      );
    }
  }
}
