import type { SourceExcerpt, StackFrame } from "../../harness/results/common-schema.ts";
import type { TableCell } from "../document.ts";
import { escapeAndTruncate } from "../format.ts";

/** Shortens a source location to `api.ts:12`, or to the package name for a dependency. */
export function sourceLocationCell(place = ""): TableCell {
  // The `^` anchors prevent quadratic matching time on long paths.
  const name = /^.*node_modules[/\\](?!holdfast[/\\])((?:@[^/\\]+[/\\])?[^/\\]+)/m.exec(place)?.[1];
  return { text: escapeAndTruncate(name ?? place.replace(/^.*[/\\]/m, ""), 60), tone: "quiet" };
}

export const formatStackFrame = ({ name, place }: StackFrame): string =>
  escapeAndTruncate(name ? `at ${name} (${place})` : `at ${place}`, 400);

export const readLineNumber = ({ place }: SourceExcerpt): number => Number(/\d+$/.exec(place));
