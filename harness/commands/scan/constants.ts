// Works out an expression's value from the source text: literals, constants, enums, imports, and functions that only
// build a value. It ignores scopes and control flow, so a result is a good guess. `undefined` means that the value is
// not known.

import { getOrCompute } from "../../core/remembered.ts";
import { readSource } from "../../lock/call/imports.ts";
import { resolveImport } from "./resolve.ts";
import { isFunction, nameOf, parseSource, type SyntaxNode, walk } from "./syntax.ts";

/** Where an expression stands: its file, and the arguments of the function calls that lead to it. */
export interface Scope {
  file: string;
  parameters?: ReadonlyMap<string | undefined, unknown>;
  /** The parameters for which the call is known to give no argument. */
  omitted?: ReadonlySet<string | undefined>;
  depth?: number;
}

interface ParsedFile {
  nodes: [node: SyntaxNode, ancestors: readonly SyntaxNode[]][];
  /** What each name may stand for: values that are assigned to it, and imports. `*` has the file's `export * from`. */
  definitions: Map<string | undefined, SyntaxNode[]>;
  /** The names whose objects get further fields later, as in `options.backoff = 5`. */
  extended: Set<string>;
}

/** A function of the project, as a value. */
class ProjectFunction {
  readonly node: SyntaxNode;
  readonly scope: Scope;

  constructor(node: SyntaxNode, scope: Scope) {
    this.node = node;
    this.scope = scope;
  }
}

/** All exports of a project file, as a value. */
class ProjectModule {
  readonly scope: Scope;

  constructor(scope: Scope) {
    this.scope = scope;
  }
}

/** Marks an object into which an unknown value was spread, so that a missing field may still be set. */
export const HAS_UNKNOWN_FIELDS = Symbol("has unknown fields");

export const UNKNOWN_OBJECT = { [HAS_UNKNOWN_FIELDS]: true };

/** Limits how many definitions and calls are followed for one value, because definitions may be circular. */
const MAX_DEPTH = 12;
/**
 * Limits the work for one value, and its size. Each definition may refer to several others, so the depth alone does
 * not.
 */
const MAX_STEPS = 5_000;
/**
 * A name may be needed for its own value once, as in `this.queue = queue`, but not in a chain such as `query =
 * query.where(…)`.
 */
const MAX_NESTED_LOOKUPS = 2;

export class Constants {
  readonly #files = new Map<string, ParsedFile>();
  /** The definitions that are being evaluated. One that refers to itself has no known value. */
  readonly #open = new Set<SyntaxNode>();
  /** The names that are being looked up, each after its file. */
  readonly #lookups: string[] = [];
  #stepsLeft = 0;

  parse(file: string): ParsedFile {
    return getOrCompute(this.#files, file, () => {
      const program = parseSource(readSource(file), file);
      const nodes = program ? walk(program) : [];
      const definitions: ParsedFile["definitions"] = new Map();
      for (const [name, value] of nodes.flatMap(([node]) => listDefinitions(node)))
        getOrCompute(definitions, name, () => []).push(value);
      const targets = nodes.flatMap(([{ type, left }]) => (type === "AssignmentExpression" && left.object?.name) || []);
      return { nodes, definitions, extended: new Set(targets) };
    });
  }

  evaluate(node: SyntaxNode | null | undefined, scope: Scope): unknown {
    this.#stepsLeft = MAX_STEPS;
    return this.#evaluate(node, scope);
  }

  /** Evaluates a call's arguments. A spread may stand for any number of them. */
  evaluateArguments(given: readonly SyntaxNode[], scope: Scope): unknown[] {
    return padAfterSpread(given).map((one) => this.evaluate(one, scope));
  }

  /** The scope inside a function. @param values the arguments of its call, or undefined if no call is known */
  enter(node: SyntaxNode, values: readonly unknown[] | undefined, scope: Scope): Scope {
    this.#stepsLeft = MAX_STEPS;
    return this.#enter(node, values, scope);
  }

  #evaluate(node: SyntaxNode | null | undefined, scope: Scope): unknown {
    if (--this.#stepsLeft < 0) return undefined;
    const inner = (child: SyntaxNode | undefined) => this.#evaluate(child, scope);
    switch (node?.type) {
      case undefined:
        return undefined;
      case "StringLiteral":
      case "NumericLiteral":
      case "BooleanLiteral":
        return node.value;
      case "TemplateLiteral": {
        const values: unknown[] = node.expressions.map(inner);
        if (!values.every(isPrimitive)) return undefined;
        return node.quasis.map(({ value }: SyntaxNode, at: number) => value.cooked + (values[at] ?? "")).join("");
      }
      case "BinaryExpression": {
        const [left, right] = [inner(node.left), inner(node.right)] as [number, number];
        if (!isPrimitive(left) || !isPrimitive(right)) return undefined;
        return node.operator === "*" ? left * right : node.operator === "+" ? left + right : undefined;
      }
      // A setting such as `process.env.QUEUE ?? "mail"` counts as its default.
      case "LogicalExpression":
        if (node.operator === "&&") return undefined;
        return inner(node.left) ?? toDefault(inner(node.right), this.#isUnset(node.left, scope));
      case "ObjectExpression":
        return Object.assign(
          {},
          ...node.properties.map((one: SyntaxNode) =>
            one.type === "SpreadElement"
              ? (inner(one.argument) ?? UNKNOWN_OBJECT)
              : { [toKey(one.computed ? inner(one.key) : nameOf(one.key))]: inner(one.value ?? one) },
          ),
        );
      case "ArrayExpression":
        return node.elements.map(inner);
      case "TSEnumDeclaration":
        return Object.fromEntries(node.members.map((one: SyntaxNode) => [nameOf(one), inner(one.initializer)]));
      case "Identifier":
        return this.#read(node.name, scope);
      case "MemberExpression":
      case "OptionalMemberExpression": {
        const owner = node.object.type === "ThisExpression" ? new ProjectModule(scope) : inner(node.object);
        const key = toKey(node.computed ? inner(node.property) : nameOf(node.property));
        if (owner instanceof ProjectModule) return this.#lookUp(key, owner.scope);
        return Object.hasOwn(Object(owner), key) ? Object(owner)[key] : undefined;
      }
      // The static members of a class are among its file's definitions.
      case "ClassDeclaration":
        return new ProjectModule(scope);
      case "ImportedValue":
        return this.#import(node.specifier, node.exported, scope);
      case "NewExpression":
        return /^(Queue|Bull)$/.test(nameOf(node.callee) ?? "") ? makeQueue(node.arguments.map(inner)) : undefined;
      case "CallExpression":
        return this.#call(node, scope);
      default:
        if (isFunction(node!)) return new ProjectFunction(node!, scope);
        // `as const`, `satisfies`, `!`, `await` and decorators do not change a value.
        return inner(node!.type === "AwaitExpression" ? node!.argument : node!.expression);
    }
  }

  #read(name: string, scope: Scope): unknown {
    const value = scope.parameters?.has(name) ? scope.parameters.get(name) : this.#lookUp(name, scope);
    // A function that uses its parameter twice doubles a value in a few steps, so each use costs the value's size.
    if (scope.parameters?.has(name)) this.#stepsLeft -= measureValue(value);
    if (this.#stepsLeft < 0) return undefined;
    return isPlainObject(value) && this.parse(scope.file).extended.has(name) ? { ...value, ...UNKNOWN_OBJECT } : value;
  }

  /** Whether an expression without a known value has none at all. An environment variable counts as unset. */
  #isUnset(node: SyntaxNode, scope: Scope): boolean {
    if (node.type === "Identifier") return scope.omitted?.has(node.name) === true;
    if (node.type === "CallExpression")
      return CONVERSION.test(nameOf(node.callee) ?? "") && node.arguments[0] && this.#isUnset(node.arguments[0], scope);
    if (!node.object || node.computed) return false;
    if (nameOf(node.object) === "env" || this.#isUnset(node.object, scope)) return true;
    const owner = this.#evaluate(node.object, scope);
    return isPlainObject(owner) && !(HAS_UNKNOWN_FIELDS in owner) && !(nameOf(node.property)! in owner);
  }

  #enter({ params }: SyntaxNode, values: readonly unknown[] | undefined, scope: Scope): Scope {
    const [parameters, omitted] = [new Map(scope.parameters), new Set(scope.omitted)];
    for (const [at, parameter] of (params as SyntaxNode[]).entries()) {
      const isOmitted = values !== undefined && at >= values.length;
      const value = values?.[at] ?? toDefault(this.#evaluate(parameter.right, scope), isOmitted);
      if (isOmitted && !parameter.right) omitted.add(nameOf(parameter));
      else omitted.delete(nameOf(parameter));
      parameters.set(nameOf(parameter), value);
      for (const field of parameter.properties ?? [])
        parameters.set(nameOf(field.value), Object(value)[nameOf(field.key) ?? ""]);
    }
    return { ...scope, parameters, omitted };
  }

  #call({ callee, arguments: given }: SyntaxNode, scope: Scope): unknown {
    const name = nameOf(callee) ?? "";
    const evaluateArguments = (): unknown[] => padAfterSpread(given).map((one) => this.#evaluate(one, scope));
    if (name === "require") return this.#import(nameOf(given[0]) ?? "", "*", scope);
    if (name === "InjectQueue") return makeQueue(evaluateArguments());
    if (name === "freeze") return evaluateArguments()[0];
    if (CONVERSION.test(name)) return Number(evaluateArguments().filter(isPrimitive)[0]) || undefined;
    const called = this.#evaluate(callee, scope);
    if (!(called instanceof ProjectFunction)) return undefined;
    const { body } = called.node;
    const result = body.type === "BlockStatement" ? body.body.findLast(isReturn)?.argument : body;
    const inside = this.#enter(called.node, evaluateArguments(), { ...called.scope, depth: scope.depth ?? 0 });
    return result && this.#follow(result, inside);
  }

  #lookUp(name: string, scope: Scope): unknown {
    const lookup = `${scope.file} ${name}`;
    if (this.#lookups.filter((one) => one === lookup).length >= MAX_NESTED_LOOKUPS) return undefined;
    this.#lookups.push(lookup);
    const value = this.#findValue(name, scope);
    this.#lookups.pop();
    return value;
  }

  #findValue(name: string, scope: Scope): unknown {
    const { definitions } = this.parse(scope.file);
    const passedOn = (definitions.get("*") ?? []).map((all) => ({ ...all, exported: name }));
    for (const definition of definitions.get(name) ?? passedOn) {
      const value = this.#follow(definition, scope);
      if (value !== undefined || this.#stepsLeft < 0) return value;
    }
    return undefined;
  }

  #follow(definition: SyntaxNode, { depth = 0, ...scope }: Scope): unknown {
    if (depth >= MAX_DEPTH || this.#open.has(definition)) return undefined;
    this.#open.add(definition);
    const value = this.#evaluate(definition, { ...scope, depth: depth + 1 });
    this.#open.delete(definition);
    return value;
  }

  #import(specifier: string, exported: string, { file: from, depth = 0 }: Scope): unknown {
    const file = resolveImport(specifier, from);
    if (file === undefined) return undefined;
    if (exported !== "*") return this.#lookUp(exported, { file, depth });
    // `module.exports = queue` replaces the module's value.
    return this.#lookUp("exports", { file, depth }) ?? new ProjectModule({ file, depth });
  }
}

/** The value of `new Queue(name, options)`. Like the real object, it has a `name` and `opts`. */
export interface QueueValue {
  isQueue: true;
  name: unknown;
  opts: unknown;
}

/** In Bull, a URL may stand between the name and the options. */
const makeQueue = ([name, ...rest]: readonly unknown[]): QueueValue => ({
  isQueue: true,
  name,
  opts: rest.length > 0 ? (rest.at(-1) ?? UNKNOWN_OBJECT) : undefined,
});

const CONVERSION = /^(Number|parseInt)$/;
const MAX_SPREAD_ARGUMENTS = 3;

const padAfterSpread = (given: readonly SyntaxNode[]): (SyntaxNode | undefined)[] =>
  given.flatMap((one) =>
    one.type === "SpreadElement" ? Array.from({ length: MAX_SPREAD_ARGUMENTS }, () => undefined) : one,
  );

const isPlainObject = (value: unknown): value is object =>
  typeof value === "object" && value !== null && Object.getPrototypeOf(value) === Object.prototype;

/** Whether a value is plain data, with nothing unknown in it. */
export const isFullyKnown = (value: unknown): boolean =>
  isPlainObject(value)
    ? !(HAS_UNKNOWN_FIELDS in value) && Object.values(value).every(isFullyKnown)
    : isPrimitive(value) || typeof value === "boolean";

/**
 * A default stands in for an unknown value only as a guess. That is good enough for a name, but would hide a job's real
 * options.
 */
function toDefault(fallback: unknown, isUnset: boolean): unknown {
  if (isUnset) return fallback;
  if (typeof fallback === "number") return undefined;
  return isPlainObject(fallback) ? { ...fallback, ...UNKNOWN_OBJECT } : fallback;
}

/** The number of values and characters in a value. */
function measureValue(value: unknown): number {
  if (!isPlainObject(value) && !Array.isArray(value)) return typeof value === "string" ? value.length : 1;
  return Object.values(value).reduce((sum: number, inner) => sum + measureValue(inner), 1);
}

const toKey = (value: unknown): string => String(isPrimitive(value) ? value : undefined);
const isPrimitive = (value: unknown): boolean => typeof value === "string" || typeof value === "number";
const isReturn = ({ type }: SyntaxNode): boolean => type === "ReturnStatement";

/** The names that a node defines, each with the expression for its value. */
function listDefinitions(node: SyntaxNode): [name: string | undefined, value: SyntaxNode][] {
  const importOf = (exported: string | undefined) => ({
    type: "ImportedValue",
    specifier: node.source.value,
    exported,
  });
  switch (node.type) {
    case "VariableDeclarator":
      if (!node.init) return [];
      if (node.id.type !== "ObjectPattern") return [[nameOf(node.id), node.init]];
      return node.id.properties.map(({ key, value }: SyntaxNode) => [
        nameOf(value),
        { type: "MemberExpression", object: node.init, property: key },
      ]);
    case "AssignmentExpression":
      return [[nameOf(node.left), node.right]];
    case "ClassProperty":
    case "TSParameterProperty":
      return [node.value ?? [], node.decorators ?? []].flat().map((value) => [nameOf(node.key ?? node), value]);
    case "ClassMethod":
      return [[nameOf(node.key), node]];
    case "FunctionDeclaration":
    case "ClassDeclaration":
    case "TSEnumDeclaration":
      return [[nameOf(node), node]];
    case "ExportDefaultDeclaration":
      return [["default", node.declaration]];
    case "ExportAllDeclaration":
      return [["*", importOf("*")]];
    case "ExportNamedDeclaration":
      return node.specifiers.map(({ exported, local }: SyntaxNode) => [
        nameOf(exported),
        node.source ? importOf(nameOf(local) ?? "*") : local,
      ]);
    case "ImportDeclaration":
      return node.specifiers.map(({ type, local, imported }: SyntaxNode) => [
        local.name,
        importOf(nameOf(imported) ?? (type === "ImportDefaultSpecifier" ? "default" : "*")),
      ]);
    default:
      return [];
  }
}
