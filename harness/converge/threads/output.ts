import type { Writable } from "node:stream";

/** Passes on a text that replicas have printed. */
export type PassOutput = (text: string, target: Pick<Writable, "write">) => void;

/** These hold the message and the stack of one panic in WebAssembly. */
const MOST_LINES = 30;
const MOST_CHARACTERS = 6_000;

const LEFT_OUT = "Further output of the replicas is hidden. Use --index or harness replay to see all of it.\n";

/** A search runs the same code thousands of times, so what that prints would bury the report. Only its start is passed on. */
export function limitOutput(): PassOutput {
  let lines = 0;
  let characters = 0;
  let isCut = false;
  return (text, target) => {
    if (isCut) return;
    const kept = text
      .slice(0, MOST_CHARACTERS - characters)
      .split(/(?<=\n)/, MOST_LINES - lines)
      .join("");
    lines += kept.split("\n").length - 1;
    characters += kept.length;
    isCut = kept !== text;
    target.write(isCut ? `${kept}\n${LEFT_OUT}` : kept);
  };
}
