import type { Writable } from "node:stream";

/** Forwards a worker thread's stdout or stderr text to `target`. */
export type PassOutput = (text: string, target: Pick<Writable, "write">) => void;

/** Limits on forwarded replica output, large enough for the message and stack trace of one WebAssembly panic. */
const MAX_LINES = 30;
const MAX_CHARACTERS = 6_000;

const TRUNCATION_NOTICE = "Further output of the replicas is hidden. Use --index or harness replay to see all of it.\n";

/**
 * Returns a function that forwards only the first lines of replica output. A search runs the same code thousands of
 * times, so its logs would bury the report.
 */
export function limitOutput(): PassOutput {
  let lines = 0;
  let characters = 0;
  let isCut = false;
  return (text, target) => {
    if (isCut) return;
    const kept = text
      .slice(0, MAX_CHARACTERS - characters)
      .split(/(?<=\n)/, MAX_LINES - lines)
      .join("");
    lines += kept.split("\n").length - 1;
    characters += kept.length;
    isCut = kept !== text;
    target.write(isCut ? `${kept}\n${TRUNCATION_NOTICE}` : kept);
  };
}
