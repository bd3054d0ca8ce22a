// Parses `--call` into statements and their free variables.
import { createRequire } from "node:module";
import type * as Acorn from "acorn";

/**
 * The variable that replaces `default` (a module's default export) when a `--call` expression is compiled, because
 * `default` is a keyword.
 */
export const DEFAULT_EXPORT_ALIAS = "$default";

/** A variable with the members that follow it, such as `locks.withLock`. */
export interface VariableReference {
  path: string[];
  isCalled: boolean;
}

export interface ParsedCallStatement {
  /** The source text of the statement's expression. */
  code: string;
  /** The variable to which the statement assigns its value. */
  result?: string | undefined;
  references: VariableReference[];
}

const OPTIONS: Acorn.Options = { ecmaVersion: "latest", allowAwaitOutsideFunction: true };
/** Loads acorn lazily, because most commands have no `--call` to parse. */
export const loadJavaScriptParser = (): typeof Acorn => createRequire(import.meta.url)("acorn");

/** @throws SyntaxError */
export function parseCallStatements(text: string): ParsedCallStatement[] {
  const code = renameDefault(text);
  const statements = loadJavaScriptParser().parse(code, OPTIONS).body;
  return statements
    .filter(({ type }) => type !== "EmptyStatement")
    .map((statement) => {
      const { result, value } = splitAssignment(statement);
      return { code: code.slice(value.start, value.end), result, references: findReferences(value) };
    });
}

/**
 * Hoists each inline instance, such as `new Locks(redis)` in `new Locks(redis).run(name, work)`, into a separate
 * statement.
 * @param isFixed whether a variable has the same value for all jobs. Instances that use per-job variables are not
 * hoisted
 */
export function hoistConstructorCalls(
  steps: readonly ParsedCallStatement[],
  isFixed: (variable: string) => boolean,
): { instances: ParsedCallStatement[]; rest: ParsedCallStatement[] } {
  const instances = new Map<string, ParsedCallStatement>();
  const rest = steps.map((step) => {
    const node = listReceivers(loadJavaScriptParser().parseExpressionAt(step.code, 0, OPTIONS)).find((receiver) => {
      const variables = findReferences(receiver).map(({ path }) => path[0]!);
      const isFactory = receiver.type === "CallExpression" && variables.includes("redis");
      return (receiver.type === "NewExpression" || isFactory) && variables.every(isFixed);
    });
    if (!node) return step;
    const code = step.code.slice(node.start, node.end);
    const { result } = instances.getOrInsertComputed(
      code,
      () => parseCallStatements(`$instance${instances.size} = ${code}`)[0]!,
    );
    const [shortened] = parseCallStatements(step.code.slice(0, node.start) + result + step.code.slice(node.end));
    return { ...shortened!, result: step.result };
  });
  return { instances: [...instances.values()], rest };
}

/** Lists the receivers in a call chain, longest first: `a().b`, `a()` and `a` for `a().b()`. */
function listReceivers(node: Acorn.AnyNode): Acorn.AnyNode[] {
  if (node.type === "AwaitExpression") return listReceivers(node.argument);
  if (node.type !== "CallExpression" && node.type !== "MemberExpression") return [];
  const inner = node.type === "CallExpression" ? node.callee : node.object;
  const receiver = inner.type === "AwaitExpression" ? inner.argument : inner;
  return [receiver, ...listReceivers(receiver)];
}

function renameDefault(text: string): string {
  const { tokenizer, tokTypes } = loadJavaScriptParser();
  const tokens = [...tokenizer(text, OPTIONS)];
  const isAt = (index: number, ...types: Acorn.TokenType[]) => types.some((type) => type === tokens[index]?.type);
  const isExport = (_: Acorn.Token, index: number) =>
    isAt(index, tokTypes._default) &&
    !isAt(index - 1, tokTypes.dot, tokTypes.questionDot) &&
    isAt(index + 1, tokTypes.dot, tokTypes.parenL);
  return tokens
    .filter(isExport)
    .reduceRight((code, { start, end }) => code.slice(0, start) + DEFAULT_EXPORT_ALIAS + code.slice(end), text);
}

function splitAssignment(statement: Acorn.AnyNode): { result?: string; value: Acorn.Expression } {
  if (statement.type === "ExpressionStatement") {
    const { expression } = statement;
    if (expression.type === "AssignmentExpression" && expression.left.type === "Identifier")
      return { result: expression.left.name, value: expression.right };
    return { value: expression };
  }
  const [first, second] = statement.type === "VariableDeclaration" ? statement.declarations : [];
  if (first?.init && first.id.type === "Identifier" && !second) return { result: first.id.name, value: first.init };
  throw new SyntaxError("each statement must be an expression, or an assignment to one variable");
}

/** Lists an AST node's children, except labels and non-computed property names. */
function listChildren(node: Acorn.AnyNode): Acorn.AnyNode[] {
  const isComputed = "computed" in node && node.computed;
  return Object.entries(node)
    .filter(([field]) => isComputed || !["key", "property", "label"].includes(field))
    .flatMap(([, value]) => value)
    .filter((child) => typeof child?.type === "string");
}

/** The names that a pattern such as `{ signal, extend = noop }` binds. */
function listBound(pattern: Acorn.AnyNode): string[] {
  if (pattern.type === "Identifier") return [pattern.name];
  return pattern.type === "AssignmentPattern" ? listBound(pattern.left) : listChildren(pattern).flatMap(listBound);
}

/** The names that a node declares for the code within it. */
function listDeclared(node: Acorn.AnyNode): string[] {
  if (node.type === "CatchClause") return node.param ? listBound(node.param) : [];
  if ("params" in node) return [...node.params, ...(node.id ? [node.id] : [])].flatMap(listBound);
  return listChildren(node).flatMap((child) => {
    if (child.type === "VariableDeclaration") return child.declarations.flatMap(({ id }) => listBound(id));
    return child.type === "FunctionDeclaration" && child.id ? [child.id.name] : [];
  });
}

/** Splits `a.b.c` into its names. Undefined for any other kind of expression. */
function readPath(node: Acorn.AnyNode): string[] | undefined {
  if (node.type === "Identifier") return [node.name === DEFAULT_EXPORT_ALIAS ? "default" : node.name];
  if (node.type !== "MemberExpression" || node.computed || node.optional) return undefined;
  const owner = readPath(node.object);
  return owner && [...owner, (node.property as Acorn.Identifier).name];
}

function findReferences(node: Acorn.AnyNode, isCalled = false): VariableReference[] {
  const path = readPath(node);
  if (path) return [{ path, isCalled }];
  const declared = listDeclared(node);
  return listChildren(node)
    .flatMap((child) => findReferences(child, "callee" in node && node.callee === child))
    .filter((reference) => !declared.includes(reference.path[0]!));
}
