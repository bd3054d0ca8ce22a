// Parses JavaScript and TypeScript without running it.
import { createJiti } from "jiti";
import { TYPESCRIPT } from "../../simulation/scene/resolve.ts";

/** A node of Babel's syntax tree. Its other fields depend on its type. */
// biome-ignore lint/suspicious/noExplicitAny: jiti bundles Babel without its types
export type SyntaxNode = { type: string; [field: string]: any };

const jiti = createJiti(import.meta.url, { fsCache: false });

/** A file's syntax tree, with its types and decorators. Undefined if the file has a syntax error. */
export function parseSource(source: string, filename: string): SyntaxNode | undefined {
  let program: SyntaxNode | undefined;
  const takeTree = {
    pre(file: { ast: { program: SyntaxNode } }) {
      program = file.ast.program;
      // Compiling would rewrite the tree. jiti catches this error, and returns it as code.
      throw new Error("The tree is all that is needed.");
    },
  };
  const options = { ts: TYPESCRIPT.test(filename), jsx: filename.endsWith("x"), babel: { plugins: [takeTree] } };
  jiti.transform({ source, filename, ...options });
  return program;
}

/** Yields a node and its descendants, each with its ancestors, the nearest first. */
export function* walk(
  node: SyntaxNode,
  ancestors: readonly SyntaxNode[] = [],
): Generator<[SyntaxNode, readonly SyntaxNode[]]> {
  yield [node, ancestors];
  const above = [node, ...ancestors];
  for (const child of Object.values(node).flat()) if (typeof child?.type === "string") yield* walk(child, above);
}

/** The last name in `name`, `this.name`, `bull.name` or a parameter `name = 1`, or the text of a quoted key. */
export function nameOf(node: SyntaxNode | null | undefined): string | undefined {
  const inner = node?.property ?? node?.parameter ?? (node?.type === "AssignmentPattern" ? node.left : node?.id);
  return inner ? nameOf(inner) : (node?.name ?? (typeof node?.value === "string" ? node.value : undefined));
}

export const isFunction = ({ type }: SyntaxNode): boolean => /Function(Declaration|Expression)$|Method$/.test(type);
