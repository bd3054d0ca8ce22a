// Works out an expression's value from the source text: literals, constants, enums, imports, and functions that only build
// a value. It ignores scopes and control flow, so a result is a good guess. `undefined` means that the value is not known.
import { getOrCompute } from "../../core/remembered.ts";
import { readSource, resolveProjectFile } from "../../lock/call/imports.ts";
import { isFunction, nameOf, parseSource, type SyntaxNode, walk } from "./syntax.ts";

/** Where an expression stands: its file, and the arguments of the function calls that lead to it. */
export interface Scope {
  file: string;
  parameters?: ReadonlyMap<string | undefined, unknown>;
  depth?: number;
}

interface ParsedFile {
  nodes: [node: SyntaxNode, ancestors: readonly SyntaxNode[]][];
  /** What each name may stand for: values that are assigned to it, and imports. `*` has the file's `export * from`. */
  definitions: Map<string | undefined, SyntaxNode[]>;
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

/** Limits how many definitions and calls are followed for one value, because definitions may be circular. */
const MAX_DEPTH = 12;

export class Constants {
  readonly #files = new Map<string, ParsedFile>();
  /** The definitions that are being evaluated. One that refers to itself has no known value. */
  readonly #open = new Set<SyntaxNode>();

  parse(file: string): ParsedFile {
    return getOrCompute(this.#files, file, () => {
      const program = parseSource(readSource(file), file);
      const nodes = program ? [...walk(program)] : [];
      const definitions: ParsedFile["definitions"] = new Map();
      for (const [name, value] of nodes.flatMap(([node]) => listDefinitions(node)))
        getOrCompute(definitions, name, () => []).push(value);
      return { nodes, definitions };
    });
  }

  evaluate(node: SyntaxNode | null | undefined, scope: Scope): unknown {
    const inner = (child: SyntaxNode | undefined) => this.evaluate(child, scope);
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
        return node.operator === "&&" ? undefined : (inner(node.left) ?? inner(node.right));
      case "ObjectExpression":
        return Object.assign(
          {},
          ...node.properties.map((one: SyntaxNode) =>
            one.type === "SpreadElement"
              ? (inner(one.argument) ?? { [HAS_UNKNOWN_FIELDS]: true })
              : { [String(one.computed ? inner(one.key) : nameOf(one.key))]: inner(one.value ?? one) },
          ),
        );
      case "ArrayExpression":
        return node.elements.map(inner);
      case "TSEnumDeclaration":
        return Object.fromEntries(node.members.map((one: SyntaxNode) => [nameOf(one), inner(one.initializer)]));
      case "Identifier":
        return scope.parameters?.has(node.name) ? scope.parameters.get(node.name) : this.#lookUp(node.name, scope);
      case "MemberExpression":
      case "OptionalMemberExpression": {
        const owner = node.object.type === "ThisExpression" ? new ProjectModule(scope) : inner(node.object);
        const key = String(node.computed ? inner(node.property) : nameOf(node.property));
        if (owner instanceof ProjectModule) return this.#lookUp(key, owner.scope);
        return Object.hasOwn(Object(owner), key) ? Object(owner)[key] : undefined;
      }
      // The static members of a class are among its file's definitions.
      case "ClassDeclaration":
        return new ProjectModule(scope);
      case "Import":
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

  /** The scope inside a function that is called with these arguments. */
  enter({ params }: SyntaxNode, values: readonly unknown[], scope: Scope): Scope {
    const parameters = new Map(scope.parameters);
    for (const [at, parameter] of (params as SyntaxNode[]).entries()) {
      const value = values[at] ?? this.evaluate(parameter.right, scope);
      parameters.set(nameOf(parameter), value);
      for (const field of parameter.properties ?? [])
        parameters.set(nameOf(field.value), Object(value)[nameOf(field.key) ?? ""]);
    }
    return { ...scope, parameters };
  }

  #call({ callee, arguments: given }: SyntaxNode, scope: Scope): unknown {
    const name = nameOf(callee) ?? "";
    const evaluateArguments = (): unknown[] => given.map((one: SyntaxNode) => this.evaluate(one, scope));
    if (name === "require") return this.#import(nameOf(given[0]) ?? "", "*", scope);
    if (name === "InjectQueue") return makeQueue(evaluateArguments());
    if (/^(freeze|Number|parseInt)$/.test(name))
      return name === "freeze" ? evaluateArguments()[0] : Number(evaluateArguments()[0]) || undefined;
    const called = this.evaluate(callee, scope);
    if (!(called instanceof ProjectFunction)) return undefined;
    const { body } = called.node;
    const result = body.type === "BlockStatement" ? body.body.findLast(isReturn)?.argument : body;
    const inside = this.enter(called.node, evaluateArguments(), { ...called.scope, depth: scope.depth ?? 0 });
    return result && this.#follow(result, inside);
  }

  #lookUp(name: string, scope: Scope): unknown {
    const { definitions } = this.parse(scope.file);
    const passedOn = (definitions.get("*") ?? []).map((all) => ({ ...all, exported: name }));
    for (const definition of definitions.get(name) ?? passedOn) {
      const value = this.#follow(definition, scope);
      if (value !== undefined) return value;
    }
    return undefined;
  }

  #follow(definition: SyntaxNode, { depth = 0, ...scope }: Scope): unknown {
    if (depth >= MAX_DEPTH || this.#open.has(definition)) return undefined;
    this.#open.add(definition);
    const value = this.evaluate(definition, { ...scope, depth: depth + 1 });
    this.#open.delete(definition);
    return value;
  }

  #import(specifier: string, exported: string, { file: from, depth = 0 }: Scope): unknown {
    const file = resolveProjectFile({ specifier, from });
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
const makeQueue = ([name, ...rest]: readonly unknown[]): QueueValue => ({ isQueue: true, name, opts: rest.at(-1) });
const isPrimitive = (value: unknown): boolean => typeof value === "string" || typeof value === "number";
const isReturn = ({ type }: SyntaxNode): boolean => type === "ReturnStatement";

/** The names that a node defines, each with the expression for its value. */
function listDefinitions(node: SyntaxNode): [name: string | undefined, value: SyntaxNode][] {
  const importOf = (exported: string | undefined) => ({ type: "Import", specifier: node.source.value, exported });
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
