// Parses JavaScript and TypeScript without running it.
import { createJiti } from "jiti";
import { tryOr } from "../../core/try-or.ts";
import { TYPESCRIPT } from "../../simulation/scene/resolve.ts";

/** A node of Babel's syntax tree. Its other fields depend on its type. */
// biome-ignore lint/suspicious/noExplicitAny: jiti bundles Babel without its types
export type SyntaxNode = { type: string; [field: string]: any };

const jiti = createJiti(import.meta.url, { fsCache: false });

type Parser = (source: string) => { program: SyntaxNode };

const parsers = new Map<string, Parser>();

/** Takes Babel's parser out of jiti. Going through `transform` for each file would also analyze its scopes. */
function takeParser(ts: boolean, jsx: boolean): Parser {
  let parser: Parser;
  const plugin = {
    parserOverride(_: string, options: object, parse: (source: string, options: object) => ReturnType<Parser>) {
      parser = (source) => parse(source, { ...options, attachComment: false });
    },
  };
  jiti.transform({ source: "", ts, jsx, babel: { plugins: [plugin] } });
  return parser!;
}

/** A file's syntax tree, with its types and decorators. Undefined if the file has a syntax error. */
export function parseSource(source: string, filename: string): SyntaxNode | undefined {
  const [ts, jsx] = [TYPESCRIPT.test(filename), filename.endsWith("x")];
  const parse = parsers.getOrInsertComputed(`${ts} ${jsx}`, () => takeParser(ts, jsx));
  return tryOr(() => parse(source).program, undefined);
}

/** Lists a node and its descendants, each with its ancestors, the nearest first. */
export function walk(root: SyntaxNode): [SyntaxNode, readonly SyntaxNode[]][] {
  const found: [SyntaxNode, readonly SyntaxNode[]][] = [];
  function visit(node: SyntaxNode, ancestors: readonly SyntaxNode[]): void {
    found.push([node, ancestors]);
    let above: SyntaxNode[] | undefined;
    for (const field of Object.values(node))
      for (const child of Array.isArray(field) ? field : [field])
        if (typeof child?.type === "string") {
          above ??= [node, ...ancestors];
          visit(child, above);
        }
  }
  visit(root, []);
  return found;
}

/** The last name in `name`, `this.name`, `bull.name` or a parameter `name = 1`, or the text of a quoted key. */
export function nameOf(node: SyntaxNode | null | undefined): string | undefined {
  const inner = node?.property ?? node?.parameter ?? (node?.type === "AssignmentPattern" ? node.left : node?.id);
  return inner ? nameOf(inner) : (node?.name ?? (typeof node?.value === "string" ? node.value : undefined));
}

export const isFunction = ({ type }: SyntaxNode): boolean => /Function(Declaration|Expression)$|Method$/.test(type);
