// Detects a CRDT adapter by parsing a module's exports, without running it. Unknown modules are loaded with the network blocked, which
// fails for an adapter that connects to a real server at its top level. If parsing is inconclusive, the module is treated as unknown.

import { type AnyNode, parse, type Token } from "acorn";
import { typeScriptLoader } from "../../core/load-module.ts";
import { readModuleSource } from "../../core/text-file.ts";

/**
 * Whether the source text at `path` clearly exports a CRDT adapter. Follows re-exports, and runs no code.
 * @param importers the files that re-export this one, to detect circular re-exports
 */
export async function declaresAdapter(path: string, importers: readonly string[] = []): Promise<boolean> {
  if (importers.includes(path)) return false;
  try {
    const source = readModuleSource(path);
    const code = /\.[cm]?js$/.test(path)
      ? source
      : (await typeScriptLoader()).transform({ source, filename: path, ts: true, async: true });
    const tokens: Token[] = [];
    const { body } = parse(code, { ecmaVersion: "latest", sourceType: "module", onToken: tokens });
    // A file that also uses `defineReplicas` could replace its declared exports at run time.
    if (tokens.some((token) => Object(token).value === "defineReplicas")) return false;
    const exports = body.flatMap(listExports);
    // If the module has a default export, inspect only that, because it takes precedence over named exports. The exception is a
    // default export that is just the `createAdapter` function.
    const main = exports.findLast(({ name }) => name === "default");
    const declares = async ({ value }: DeclaredExport): Promise<boolean> => {
      const resolved = resolveValue(value, body);
      const specifier = readSpecifier(resolved);
      if (specifier === undefined) return isAdapterModule(resolved);
      const { resolveFile } = await import("../../simulation/scene/resolve.ts");
      return await declaresAdapter(resolveFile(specifier, path), [...importers, path]);
    };
    if (main && !isAdapterName(main.value)) return await declares(main);
    if (exports.some(({ name }) => name === "createAdapter")) return true;
    return (await Promise.all(exports.filter(({ name }) => name === "*").map(declares))).includes(true);
  } catch {
    // The module cannot be read or parsed. `loadAdapter` reports that error when it loads the module.
    return false;
  }
}

/** The name of an identifier, or the value of a string literal. */
const nameOf = (node: AnyNode | null | undefined): unknown => Object(node).name ?? Object(node).value;
const isAdapterName = (node: AnyNode | null | undefined): boolean => nameOf(node) === "createAdapter";

/** The last name in an expression such as `module.exports` or `(0, _holdfast.defineCrdt)`. */
function lastNameOf(node: AnyNode): unknown {
  if (node.type === "SequenceExpression") return lastNameOf(node.expressions.at(-1)!);
  return nameOf(node.type === "MemberExpression" ? node.property : node);
}

/** Follows `export default crdt` to the value in `const crdt = ...`, or to the statement `import crdt from ...`. */
function resolveValue(node: AnyNode, statements: readonly AnyNode[]): AnyNode {
  if (node.type === "MemberExpression" && nameOf(node.property) === "default")
    return resolveValue(node.object, statements);
  const importsIt = (each: AnyNode): boolean =>
    each.type === "ImportDeclaration" &&
    each.specifiers.some(({ type, local }) => type === "ImportDefaultSpecifier" && local.name === nameOf(node));
  const variables = statements.flatMap((each) => (each.type === "VariableDeclaration" ? each.declarations : []));
  if (node.type !== "Identifier") return node;
  return variables.find(({ id }) => nameOf(id) === node.name)?.init ?? statements.find(importsIt) ?? node;
}

/** Returns the module specifier of an `export … from`, a `require` call, or an import that was compiled from TypeScript. */
function readSpecifier(node: AnyNode): string | undefined {
  if (node.type === "AwaitExpression") return readSpecifier(node.argument);
  if ("source" in node) return String(nameOf(node.source));
  if (node.type === "CallExpression" && nameOf(node.callee) === "_interopRequireDefault")
    return readSpecifier(node.arguments[0]!);
  const isImport = node.type === "CallExpression" && /^(require|jitiImport)$/.test(String(nameOf(node.callee)));
  return isImport ? String(nameOf(node.arguments[0])) : undefined;
}

function isAdapterModule(value: AnyNode): boolean {
  if (value.type === "CallExpression") return lastNameOf(value.callee) === "defineCrdt";
  return value.type === "ObjectExpression" && value.properties.some((member) => isAdapterName(Object(member).key));
}

/** The `value` in the property descriptor `{ get: function () { return value; } }`. */
function findGetterResult(descriptor: AnyNode | undefined): AnyNode | undefined {
  const members = descriptor?.type === "ObjectExpression" ? descriptor.properties : [];
  return Object(members.find((member) => nameOf(Object(member).key) === "get")).value?.body?.body?.[0]?.argument;
}

interface DeclaredExport {
  name: unknown;
  value: AnyNode;
}

/** Lists the exports that a statement declares. Supports ES modules, CommonJS, and the CommonJS that TypeScript compiles to. */
function listExports(node: AnyNode): DeclaredExport[] {
  switch (node.type) {
    case "ExportNamedDeclaration": {
      const { declaration, specifiers } = node;
      if (!declaration)
        return specifiers.map(({ exported, local }) => ({
          name: nameOf(exported),
          value: nameOf(local) === "default" ? node : local,
        }));
      const declared = declaration.type === "VariableDeclaration" ? declaration.declarations : [declaration];
      return declared.map((value) => ({ name: nameOf(value.id), value }));
    }
    case "ExportAllDeclaration":
      return node.exported ? [] : [{ name: "*", value: node }];
    case "CallExpression": {
      // TypeScript's `export *` becomes `Object.keys(_module).forEach(…)`, and a named re-export becomes a getter on `exports`.
      const {
        callee,
        arguments: [target, name, descriptor],
      } = node;
      if (lastNameOf(callee) === "defineProperty" && nameOf(target) === "exports")
        return [{ name: nameOf(name), value: findGetterResult(descriptor) ?? node }];
      const keys = callee.type === "MemberExpression" ? callee.object : callee;
      return keys.type === "CallExpression" && lastNameOf(keys.callee) === "keys"
        ? keys.arguments.map((value) => ({ name: "*", value }))
        : [];
    }
    case "ExportDefaultDeclaration":
      return [{ name: "default", value: node.declaration }];
    case "ExpressionStatement":
      return listExports(node.expression);
    case "VariableDeclaration":
      return node.declarations.flatMap(({ init }) => (init ? listExports(init) : []));
    case "AssignmentExpression": {
      const { left, right: value } = node;
      if (lastNameOf(left) === "exports") return [{ name: "default", value }];
      const isExport = left.type === "MemberExpression" && lastNameOf(left.object) === "exports";
      return isExport ? [{ name: lastNameOf(left), value }] : [];
    }
    default:
      return [];
  }
}
