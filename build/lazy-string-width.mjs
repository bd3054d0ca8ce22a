// Replaces string-width in the bundle, for yargs, wrap-ansi and the reports. Compiling its emoji patterns costs twice
// as much CPU time as starting Node, so it is loaded only for a text that needs it.
import { createRequire } from "node:module";
import { stripVTControlCharacters } from "node:util";

/** Latin letters, punctuation, arrows, mathematical signs, bars and check marks: each takes one column. */
const NARROW = /^[ -~\u00a0-\u00ac\u00ae-\u02ff\u2010-\u2027\u2190-\u22ff\u2500-\u25fc✓✗]*$/;

const load = createRequire(import.meta.url);

export default function stringWidth(text) {
  const visible = stripVTControlCharacters(text);
  if (NARROW.test(visible)) return visible.length;
  return load("string-width").default(text);
}
