// Lists what a module exports, from its syntax tree, for both ES modules and CommonJS.
import { isFunction, nameOf, type SyntaxNode } from "./syntax.ts";

export interface Export {
  /** The name under which the module declares or exports it. Undefined for an anonymous default export. */
  name: string | undefined;
  isDefault: boolean;
  /** The function, class, object or other expression. */
  value: SyntaxNode;
}

export const isClass = ({ type }: SyntaxNode): boolean => /^Class(Declaration|Expression)$/.test(type);

/** The name and value of each variable, function or class that a statement declares. */
function listDeclared(statement: SyntaxNode | null | undefined): [name: string | undefined, value: SyntaxNode][] {
  if (statement?.type === "VariableDeclaration")
    return statement.declarations.flatMap(({ id, init }: SyntaxNode) => (init ? [[nameOf(id), init]] : []));
  return statement && (isFunction(statement) || isClass(statement)) ? [[nameOf(statement), statement]] : [];
}

/** The name and value of each method or property of a class or an object literal. */
export const listMembers = (owner: SyntaxNode): [name: string | undefined, value: SyntaxNode][] =>
  (isClass(owner) ? owner.body.body : (owner.properties ?? []))
    .filter(({ key, accessibility = "public" }: SyntaxNode) => key?.type === "Identifier" && accessibility === "public")
    .map((member: SyntaxNode) => [nameOf(member.key), member.value ?? member]);

export function listExports(program: SyntaxNode): Export[] {
  const statements: SyntaxNode[] = program.body;
  const declared = new Map(statements.flatMap((statement) => listDeclared(statement.declaration ?? statement)));
  const named = (name: string | undefined, node: SyntaxNode): Export =>
    name === "default" ? byDefault(node) : { name, isDefault: false, value: declared.get(node.name ?? "") ?? node };
  const byDefault = (node: SyntaxNode): Export => ({ ...named(nameOf(node), node), isDefault: true });
  return statements.flatMap(({ type, declaration, specifiers = [], source, expression }): Export[] => {
    if (type === "ExportDefaultDeclaration") return [byDefault(declaration)];
    if (type === "ExportNamedDeclaration" && !source)
      return [
        ...listDeclared(declaration).map(([name, value]) => named(name, value)),
        ...specifiers.map(({ exported, local }: SyntaxNode) => named(nameOf(exported), local)),
      ];
    if (expression?.type !== "AssignmentExpression") return [];
    const { left, right } = expression;
    if (nameOf(left.object) === "exports") return [named(nameOf(left), right)];
    if (nameOf(left) !== "exports") return [];
    return right.type === "ObjectExpression"
      ? listMembers(right).map(([name, value]) => named(name, value))
      : [byDefault(right)];
  });
}

/**
 * The statement that imports an export or, without one, the whole module.
 * @param path the module's relative path
 * @param fallback the name for what has none
 */
export function formatImport(wanted: Export | undefined, path: string, fallback: string): string {
  const name = wanted?.name ?? fallback;
  const binding = wanted === undefined ? `* as ${name}` : wanted.isDefault ? name : `{ ${name} }`;
  return `import ${binding} from ${JSON.stringify(path.startsWith("../") ? path : `./${path}`)};`;
}
