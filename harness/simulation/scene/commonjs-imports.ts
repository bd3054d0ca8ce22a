import type { Babel, Node, Path, SourceFile } from "./syntax.ts";

// A Babel plugin that undoes import hoisting. tsc's CommonJS output calls `require` where each import is written, so a
// `dotenv.config()` between two imports runs between them. Babel would move all imports to the top.

interface Statement extends Node {
  source?: Node | null;
  importKind?: string;
  specifiers?: { type: string; local: Node }[];
  /** Babel moves a statement with this mark to the top. */
  _blockHoist?: number | undefined;
}

/** The `_blockHoist` priority that Babel gives to compiled imports and exports. */
const IMPORTS = 3;

/**
 * @param wrapsNamespaces whether `esModuleInterop` is on. If not, `import * as express` yields the exported function
 * itself
 */
export const commonJsImportsPlugin =
  (wrapsNamespaces: boolean) =>
  ({ types }: Babel): object => {
    /**
     * Babel hoists imports when it compiles them to `require`. A placeholder statement marks where each import stood,
     * so that the `require` can be moved back there. The key is the source location, which both the import and its
     * `require` have.
     */
    const places = new Map<unknown, Node>();

    function markPlace(statement: Statement): Node[] {
      const { source, specifiers: [first] = [], importKind, loc } = statement;
      if (!source) return [statement];
      if (!wrapsNamespaces && first?.type === "ImportNamespaceSpecifier" && importKind !== "type") {
        const required = types.tsImportEqualsDeclaration(first.local, types.tsExternalModuleReference(source));
        return [Object.assign(required, { loc })];
      }
      places.set(loc, types.emptyStatement());
      return [places.get(loc)!, statement];
    }

    function moveBack({ node }: Path<{ body: Statement[] }>): void {
      const moved = new Map([...places.values()].map((place) => [place, [] as Statement[]]));
      let group: Statement[] | undefined;
      const rest = node.body.filter((statement) => {
        // The statements that follow a translated import, such as those of `export *`, belong to it.
        if (statement._blockHoist !== IMPORTS) group = undefined;
        else if (places.has(statement.loc)) group = moved.get(places.get(statement.loc)!);
        group?.push(Object.assign(statement, { _blockHoist: undefined }));
        return !group;
      });
      node.body = rest.flatMap((statement) => moved.get(statement) ?? [statement]);
    }

    return {
      pre({ path }: SourceFile) {
        path.node.body = path.node.body.flatMap(markPlace);
        path.scope.crawl();
      },
      visitor: { Program: { exit: moveBack } },
    };
  };
