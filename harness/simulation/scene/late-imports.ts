import type { Node, SourceFile } from "./syntax.ts";

// A Babel plugin that preserves line numbers. Babel hoists imports but keeps their original lines, so an import at the
// bottom of a file would push all code below it. The plugin clears the location of each import that follows other code.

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
