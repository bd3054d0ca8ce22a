import type { Node, SourceFile } from "./syntax.ts";

// Babel moves each import to the top, and still prints it on its own line. So an import at the bottom of a file would push all code
// below that line. This plugin takes the line from each import that follows other code.

const isImport = (statement: Node): boolean => "source" in statement && Boolean(statement.source);

export const lateImportsPlugin = (): object => ({
  pre({ path }: SourceFile) {
    let followsCode = false;
    for (const statement of path.node.body) {
      if (!isImport(statement)) followsCode = true;
      else if (followsCode) statement.loc = null;
    }
  },
});
