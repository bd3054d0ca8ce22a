import type { SourceExcerpt, StackFrame } from "../../harness/results/common-schema.ts";
import type { Cell } from "../document.ts";
import { visible } from "../format.ts";

/** A place in a narrow column: `api.ts:12`. Of one in a package, the terminal shows only the package. */
export function showPlace(place = ""): Cell {
  const name = /.*node_modules[/\\](?!holdfast[/\\])((?:@[^/\\]+[/\\])?[^/\\]+)/.exec(place)?.[1];
  const short = visible(place.replace(/.*[/\\]/, ""), 60);
  return name ? { text: visible(name, 60), small: short, tone: "quiet" } : { text: short, tone: "quiet" };
}

export const formatFrame = ({ name, place }: StackFrame): string =>
  visible(name ? `at ${name} (${place})` : `at ${place}`, 400);

export const readLineNumber = ({ place }: SourceExcerpt): number => Number(/\d+$/.exec(place));
