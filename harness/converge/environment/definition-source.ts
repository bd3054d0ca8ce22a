// Rewrites the translated source of a definition's file, keeping its line numbers:
// - `mocks`, `globals`, `env` and `scripts` are evaluated before the file's imports, as Vitest hoists `vi.mock`.
// - The server skips the imports that only clients use, and vice versa. A client's module may start to sync as soon as
//   it loads.
import { type AnyNode, type ObjectExpression, type Property, parse } from "acorn";

export type Role = "client" | "server";

export const SETUP_MEMBERS = ["mocks", "globals", "env", "scripts"] as const;
/**
 * The name of the global function to which a rewritten definition file passes its `mocks`, `globals`, `env` and
 * `scripts`, before its imports run.
 */
export const SETUP_GLOBAL = "$holdfastSetUp";

const MEMBERS_BY_ROLE: Readonly<Record<Role, readonly string[]>> = {
  client: "create actions view check checkAtRest sync save load close state merge yjs automerge loro".split(" "),
  server: "server saveServer loadServer restoreServer".split(" "),
};
const MAY_NEED_BROWSER =
  /\b(jitiImport|require)\((?!["'](holdfast|node:))|\b(window|document|navigator|location|localStorage|sessionStorage|indexedDB)\b/;

const parseStatements = (code: string): AnyNode[] =>
  parse(code, {
    ecmaVersion: "latest",
    allowAwaitOutsideFunction: true,
    allowReturnOutsideFunction: true,
  }).body;

/** Lists a node and its descendants, without the subtrees in `skipped` and without property names. */
function listNodes(node: AnyNode, skipped: readonly AnyNode[] = []): AnyNode[] {
  if (skipped.includes(node)) return [];
  const isName = (key: string) => (key === "key" || key === "property") && !Object(node).computed;
  const children = Object.entries(node).flatMap(([key, value]) => (isName(key) ? [] : value));
  return [node, ...children.flatMap((child) => (typeof child?.type === "string" ? listNodes(child, skipped) : []))];
}

const listIdentifiers = (node: AnyNode, skipped?: readonly AnyNode[]): string[] =>
  listNodes(node, skipped).flatMap((each) => (each.type === "Identifier" ? [each.name] : []));

function listDeclaredNames(statement: AnyNode): string[] {
  if (statement.type === "VariableDeclaration") return statement.declarations.flatMap(({ id }) => listIdentifiers(id));
  return statement.type === "FunctionDeclaration" || statement.type === "ClassDeclaration" ? [statement.id!.name] : [];
}

export const listTopLevelNames = (code: string): string[] => parseStatements(code).flatMap(listDeclaredNames);

const nameOf = ({ key }: Property): string => Object(key).name ?? Object(key).value;

const findMembers = ({ properties }: ObjectExpression, names: readonly string[]): Property[] =>
  properties.filter((member): member is Property => member.type === "Property" && names.includes(nameOf(member)));

const hasSpread = ({ properties }: ObjectExpression): boolean => properties.some(({ type }) => type !== "Property");

function readEnvironment(node: AnyNode): "browser" | "node" | undefined {
  if (node.type !== "ObjectExpression") return undefined;
  const { value } = Object(findMembers(node, ["environment"])[0]?.value);
  const isDefinition = hasSpread(node) || findMembers(node, ["actions", "view", "server"]).length > 0;
  return isDefinition && (value === "browser" || value === "node") ? value : undefined;
}

export class DefinitionSource {
  readonly environment: "browser" | "node";
  private readonly code: string;
  private readonly statements: readonly AnyNode[];
  private readonly definition: ObjectExpression;

  /**
   * Finds the `defineReplicas` object in a file's source. Returns undefined unless its `environment` option is a string
   * literal.
   */
  static find(code: string): DefinitionSource | undefined {
    const statements = parseStatements(code);
    const definition = statements.flatMap((statement) => listNodes(statement)).find(readEnvironment);
    return definition && new DefinitionSource(code, statements, definition as ObjectExpression);
  }

  private constructor(code: string, statements: readonly AnyNode[], definition: ObjectExpression) {
    this.code = code;
    this.statements = statements;
    this.definition = definition;
    this.environment = readEnvironment(definition)!;
  }

  /**
   * True if the file has top-level code that runs on both the clients and the server, and that may need a browser. The
   * simulated server then needs browser globals too.
   */
  get sharesClientCode(): boolean {
    const skipped = [...this.listSkippedStatements("client"), ...this.listSkippedStatements("server")];
    const { start, end } = this.definition;
    return this.statements
      .filter((statement) => !skipped.includes(statement) && (statement.end <= start || statement.start >= end))
      .some((statement) => MAY_NEED_BROWSER.test(this.textOf(statement)));
  }

  /**
   * Returns the file's source for a client or the server, with the setup options hoisted and the other side's code
   * removed.
   * @param isAsync whether the code may use top-level `await`
   */
  rewrite(role: Role, isAsync: boolean): string {
    const [asyncWord, awaitWord] = isAsync ? ["async", "await"] : ["", ""];
    const edits = new Map<AnyNode, string>();
    const setup = findMembers(this.definition, SETUP_MEMBERS);
    for (const member of this.listForeignMembers(role)) edits.set(member, `${nameOf(member)}() {}`);
    for (const member of setup) edits.set(member, `${nameOf(member)}: undefined`);
    for (const statement of this.listSkippedStatements(role)) edits.set(statement, ";");

    // Hoist the declarations that `mocks` and the other setup options use. To preserve line numbers, wrap each in a
    // function in place, and call it from line 1.
    let head = /^\s*["']use strict["']/.test(this.code) ? '"use strict";' : "";
    for (const statement of this.listUsedStatements(setup).filter(({ type }) => type !== "FunctionDeclaration")) {
      const [name, bindings] = [`$hoisted${statement.start}`, listDeclaredNames(statement).join(", ")];
      edits.set(statement, `${asyncWord} function ${name}() { ${this.textOf(statement)}; return [${bindings}]; }`);
      head += `let [${bindings}] = ${awaitWord} ${name}();`;
    }
    const tail = `\n${asyncWord} function $setup() { return { ${setup.map((member) => this.textOf(member))} }; }`;
    return `${head}${SETUP_GLOBAL}(${awaitWord} $setup());${this.apply(edits)}${tail}`;
  }

  /**
   * Lists the `defineReplicas` options to replace with empty stubs: the server's options on a client, and vice versa.
   * An option with a conditional value is kept, because it may be undefined, and a stub would make it appear defined.
   */
  private listForeignMembers(role: Role): Property[] {
    const members = findMembers(this.definition, MEMBERS_BY_ROLE[role === "client" ? "server" : "client"]);
    return members.filter(({ value }) => !/^(Conditional|Logical)Expression$/.test(value.type));
  }

  /** Lists the imports and declarations that a client can skip because only the server uses them, or vice versa. */
  private listSkippedStatements(role: Role): AnyNode[] {
    const foreign = this.listForeignMembers(role);
    const candidates = this.listUsedStatements(foreign);
    const others = this.statements.filter((statement) => !candidates.includes(statement));
    const needed = this.listUsedStatements(others, foreign);
    return candidates.filter((statement) => !needed.includes(statement));
  }

  /**
   * Lists the top-level declarations that `nodes` use, directly or indirectly, in source order. Excludes the statement
   * that contains the `defineReplicas` call.
   */
  private listUsedStatements(nodes: readonly AnyNode[], skipped?: readonly AnyNode[]): AnyNode[] {
    const { start, end } = this.definition;
    const outside = this.statements.filter((statement) => statement.end <= start || statement.start >= end);
    const names = new Set(nodes.flatMap((node) => listIdentifiers(node, skipped)));
    for (const name of names) {
      for (const statement of outside.filter((each) => listDeclaredNames(each).includes(name)))
        for (const used of listIdentifiers(statement)) names.add(used);
    }
    return outside.filter((statement) => listDeclaredNames(statement).some((name) => names.has(name)));
  }

  private apply(edits: ReadonlyMap<AnyNode, string>): string {
    const countLines = (text: string) => text.split("\n").length;
    let { code } = this;
    for (const [node, text] of [...edits].sort(([one], [other]) => other.start - one.start)) {
      const padding = "\n".repeat(countLines(this.textOf(node)) - countLines(text));
      code = code.slice(0, node.start) + text + padding + code.slice(node.end);
    }
    return code;
  }

  private textOf({ start, end }: AnyNode): string {
    return this.code.slice(start, end);
  }
}
