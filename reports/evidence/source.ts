import type { SourceExcerpt, StackFrame } from "../../harness/results/common-schema.ts";
import type { Cell } from "../document.ts";
import { visible } from "../format.ts";

/** A place in a narrow column: `api.ts:12`, or only the name of its package. */
export function showPlace(place = ""): Cell {
  // Without their anchors, these patterns would begin again at each character of a long place.
  const name = /^.*node_modules[/\\](?!holdfast[/\\])((?:@[^/\\]+[/\\])?[^/\\]+)/m.exec(place)?.[1];
  return { text: visible(name ?? place.replace(/^.*[/\\]/m, ""), 60), tone: "quiet" };
}

export const formatFrame = ({ name, place }: StackFrame): string =>
  visible(name ? `at ${name} (${place})` : `at ${place}`, 400);

export const readLineNumber = ({ place }: SourceExcerpt): number => Number(/\d+$/.exec(place));
