import type { SourceExcerpt, StackFrame } from "../../harness/results/common-schema.ts";
import { escapeAndTruncate } from "../format.ts";

/** Shortens a source location to `api.ts:12`, or to the package name for a dependency. */
export function shortenPlace(place: string): string {
  // The `^` anchors prevent quadratic matching time on long paths.
  const name = /^.*node_modules[/\\](?!holdfast[/\\])((?:@[^/\\]+[/\\])?[^/\\]+)/m.exec(place)?.[1];
  return escapeAndTruncate(name ?? place.replace(/^.*[/\\]/m, ""), 60);
}

export const formatStackFrame = ({ name, place }: StackFrame): string =>
  escapeAndTruncate(name ? `at ${name} (${place})` : `at ${place}`, 400);

export const readLineNumber = ({ place }: SourceExcerpt): number => Number(/\d+$/.exec(place));

export const isUserCode = (place: string | undefined): boolean =>
  place !== undefined && !place.includes("node_modules");
