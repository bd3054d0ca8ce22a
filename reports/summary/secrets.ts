import { escapeAndTruncate, joinWithAnd } from "../format.ts";

/** An escaped character, a single-quoted text, or a double-quoted text, whose content is captured. */
const QUOTED = /\\.|'[^']*'|"((?:\\.|[^"\\])*)"/gs;
/** An escaped character, or a variable, whose name is captured. */
const VARIABLE = /\\.|\$\{?(\w+)/gs;

/**
 * Tells the user which variables to set before running a printed command. Undefined if the command reads none.
 * `shellCommand` replaces each secret with a variable in double quotes, and an unset one would silently become empty.
 */
export function describeSecretVariables(command: string): string | undefined {
  const quoted = [...command.matchAll(QUOTED)].flatMap(([, content]) => content ?? []);
  const names = new Set(quoted.flatMap((text) => [...text.matchAll(VARIABLE)].flatMap(([, name]) => name ?? [])));
  if (names.size === 0) return undefined;
  const list = escapeAndTruncate(joinWithAnd([...names]), 300);
  return `Set ${list} before you rerun. Holdfast does not print or store values that look like secrets.`;
}
