// Guesses how to build an instance of a class, with the services that its constructor needs.
import { listImports, type ProjectImporter, readSource, resolveProjectFile } from "../imports.ts";
import { type ArgumentGuessContext, findTypeName, guessArguments, guessParameterRole } from "./arguments.ts";
import { isClass, readFunctionParameters, readVariableUses } from "./parameters.ts";

export interface InstanceSetupCode {
  /** The statements that build the constructor's dependencies. */
  before: string[];
  /** The constructor call, such as `new Locks(redis)`. */
  code: string;
  /** The assignments and calls that initialize the instance, such as `redis = redis` and `onModuleInit()`. */
  after: string[];
}

/** The lifecycle hooks that NestJS calls on each provider. */
const HOOKS = ["onModuleInit", "onApplicationBootstrap"];
/** The methods by which applications without a framework usually start their Redis service. */
const STARTERS = ["connect", "init", "initialize"];
const MAX_DEPTH = 2;
const MAX_CONSTRUCTIONS = 4;

export const toSetupStatements = ({ before, code, after }: InstanceSetupCode, variable: string): string[] => [
  ...before,
  `${variable} = ${code}`,
  ...after.map((use) => `${variable}.${use}`),
];

export async function guessConstructorCalls(
  { name, value }: { name: string; value: unknown },
  situation: ArgumentGuessContext,
  lock: { file: string; project: ProjectImporter },
  depth = 0,
): Promise<InstanceSetupCode[]> {
  const { prototype } = value as { prototype: object };
  const parameters = readFunctionParameters(value) ?? [];
  const injected = listInjectedFields(String(value)).filter(
    (field) => !(field.name in prototype) && guessParameterRole(field),
  );
  const dependencies = new Map<string, string[]>();
  const statementsByVariable = new Map<string, string[]>();
  for (const parameter of depth < MAX_DEPTH ? [...parameters, ...injected] : []) {
    const type = findTypeName(parameter.name, situation.source) ?? "";
    const binding = listImports(lock.file).get(type);
    const file = binding && resolveProjectFile(binding);
    if (!file || !/redis|valkey|cache|store|lock|config|env/i.test(type)) continue;
    const service = { name: type, value: await lock.project.importName(type).catch(() => undefined) };
    if (!isClass(service.value)) continue;
    const inner = { ...situation, offers: [], source: readSource(file) };
    const codes = (await guessConstructorCalls(service, inner, lock, depth + 1))
      .slice(0, 2)
      .map((construction, index) => {
        if (construction.before.length + construction.after.length === 0) return construction.code;
        const variable = `the${type}${index || ""}`;
        statementsByVariable.set(variable, toSetupStatements(construction, variable));
        return variable;
      });
    const extendsClient = "sendCommand" in Object(service.value).prototype;
    dependencies.set(parameter.name, extendsClient ? [...codes, "redis"] : codes);
  }
  const withServices = { ...situation, dependencies };
  const after = [
    ...injected.map(
      (field) => `${field.name} = ${guessArguments([field], { ...withServices, offers: [] })[0] || "undefined"}`,
    ),
    ...HOOKS.filter((hook) => hook in prototype).map((hook) => `${hook}()`),
  ];
  const starter = depth > 0 && after.length === 0 && STARTERS.find((method) => Object.hasOwn(prototype, method));
  return guessArguments(parameters, withServices)
    .slice(0, situation.offers.length > 0 ? undefined : MAX_CONSTRUCTIONS)
    .flatMap((args) => {
      const words = `${args} ${after}`.match(/\w+/g) ?? [];
      const construction = {
        before: words.flatMap((word) => statementsByVariable.get(word) ?? []),
        code: `new ${name}(${args})`,
        after,
      };
      return starter ? [{ ...construction, after: [`${starter}()`] }, construction] : [construction];
    });
}

/** The fields that a class uses but never sets, because a framework injects them. A base class may set any field. */
function listInjectedFields(source: string): ReturnType<typeof readVariableUses>[] {
  if (/^[^{]*\bextends\b/.test(source)) return [];
  const used = new Set([...source.matchAll(/\bthis\.(\w+)\./g)].map(([, field]) => field!));
  return [...used]
    .filter((field) => !new RegExp(String.raw`\b${field} *(\?\?|\|\|)?=[^=]`).test(source))
    .map((field) => readVariableUses(field, source));
}
