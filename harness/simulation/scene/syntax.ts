// The parts of Babel that the plugins of this folder use. jiti has no types for them.

export interface Node {
  type: string;
  kind?: string;
  name?: string;
  key?: Node;
  value?: Node | null;
  decorators?: { expression: Node }[] | null;
  static?: boolean;
  declare?: boolean;
  definite?: boolean;
  computed?: boolean;
  body?: { body: Node[] };
  expression?: Node;
  callee?: Node;
  loc?: object | null;
}

export interface Path<Held = Node> {
  node: Held;
  scope: { generateUid(name: string): string; crawl(): void };
  remove(): void;
  traverse(visitor: object): void;
}

/** The argument of a Babel plugin's `pre` hook, which runs before any plugin's visitors. */
export interface SourceFile {
  path: Path<{ body: Node[] }>;
}

export interface Babel {
  types: Record<"classPrivateMethod" | "classPrivateProperty" | "privateName" | "identifier", Build> &
    Record<"blockStatement" | "memberExpression" | "thisExpression" | "cloneNode", Build> &
    Record<"arrayExpression" | "callExpression" | "stringLiteral" | "numericLiteral" | "emptyStatement", Build> &
    Record<"tsImportEqualsDeclaration" | "tsExternalModuleReference", Build> & {
      decorator(expression: Node): { expression: Node };
    };
  template: Record<"statement" | "expression", { ast(code: TemplateStringsArray, ...nodes: unknown[]): Node }>;
}

type Build = (...parts: unknown[]) => Node;
