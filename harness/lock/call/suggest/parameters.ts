// Reads the parameters of a function or a class from its text, and what its code does with each.
import type * as Acorn from "acorn";
import { tryOr } from "../../../core/try-or.ts";
import { loadJavaScriptParser } from "../call-syntax.ts";

export interface FunctionParameter {
  /** The parameter's name. Empty for a destructuring pattern such as `{ ttl }`. */
  name: string;
  hasDefault: boolean;
  isCalled: boolean;
  /** The parameter's properties that the function reads. */
  members: FunctionParameter[];
}

const OPTIONS: Acorn.Options = { ecmaVersion: "latest", checkPrivateFields: false, allowImportExportEverywhere: true };

const parse = (code: string): Acorn.Expression | undefined =>
  tryOr(() => loadJavaScriptParser().parseExpressionAt(code, 0, OPTIONS), undefined);

export const isClass = (value: unknown): boolean =>
  typeof value === "function" &&
  (/^class\b/.test(Function.prototype.toString.call(value)) || Object.keys(value.prototype ?? {}).length > 0);

/**
 * Parses a function's or constructor's parameters. Undefined if its source hides them, as when it is bound, promisified
 * or decorated.
 */
export function readFunctionParameters(callable: unknown): FunctionParameter[] | undefined {
  const source = Function.prototype.toString.call(callable);
  const method = parse(`({${source}})`) as Acorn.ObjectExpression | undefined;
  let node: Acorn.AnyNode | undefined = method ? (method.properties[0] as Acorn.Property).value : parse(`(${source})`);
  if (node?.type === "ClassExpression") {
    const own = node.body.body.find((member) => "kind" in member && member.kind === "constructor");
    const inherited = node.superClass ? readFunctionParameters(Object.getPrototypeOf(callable)) : [];
    node = (own as Acorn.MethodDefinition | undefined)?.value;
    if (!node || node.params[0]?.type === "RestElement") return inherited;
  }
  if (!node || !("params" in node) || node.params[0]?.type === "RestElement") return undefined;
  return node.params.flatMap((pattern) => readPattern(pattern, source));
}

function readPattern(pattern: Acorn.Pattern, source: string): FunctionParameter[] {
  if (pattern.type === "Identifier") return [readVariableUses(pattern.name, source)];
  if (pattern.type === "AssignmentPattern")
    return readPattern(pattern.left, source).map((parameter) => ({ ...parameter, hasDefault: true }));
  if (pattern.type !== "ObjectPattern") return [];
  const members = pattern.properties.flatMap((property) => {
    if (property.type !== "Property" || property.key.type !== "Identifier") return [];
    const { name } = property.key;
    return readPattern(property.value, source).map((member) => ({ ...member, name }));
  });
  return [{ name: "", hasDefault: false, isCalled: false, members }];
}

/** Finds whether `source` calls a variable or field with this name, and which of its properties it reads. */
export function readVariableUses(name: string, source: string): FunctionParameter {
  const variable = String.raw`(?<![\w$])${name.replaceAll("$", "\\$")}\b`;
  const findAll = (pattern: string) => [...source.matchAll(new RegExp(pattern, "g"))];
  const read = findAll(String.raw`${variable}(\?)?\.(\w+)(\()?( *(?:\?\?|\|\|))?`).map(
    ([, optional, member = "", call, fallback]) => ({
      ...parameterNamed(member),
      hasDefault: !!(optional ?? fallback),
      isCalled: !!call,
    }),
  );
  const destructured = findAll(String.raw`(\{[^{};]*\})\s*=\s*(\{[^{};]*\.\.\.)?(?:this\.)?${variable}(?!\.)`).flatMap(
    ([, pattern, defaults]) => {
      const [first] = (parse(`(${pattern}) => 0`) as Acorn.ArrowFunctionExpression | undefined)?.params ?? [];
      // Remove the destructuring pattern from the source before recursing, because it may rebind the same variable
      // name.
      const members = first ? readPattern(first, source.replaceAll(pattern!, ""))[0]!.members : [];
      return members.map((member) => ({ ...member, hasDefault: member.hasDefault || !!defaults }));
    },
  );
  const members = [...destructured, ...read].filter(
    (member, index, all) => all.findIndex((other) => other.name === member.name) === index,
  );
  return { name, hasDefault: false, isCalled: findAll(String.raw`${variable}(\?\.)?\(`).length > 0, members };
}

/** A parameter of which only the name is known. */
export const parameterNamed = (name: string): FunctionParameter => ({
  name,
  hasDefault: false,
  isCalled: false,
  members: [],
});
