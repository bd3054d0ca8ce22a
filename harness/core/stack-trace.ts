// Reads the text of a stack trace. `util.getCallSites` cannot replace this: it knows only the running code, and these
// stacks belong to errors that were thrown earlier, often in another process.

import { fileURLToPath } from "node:url";

export interface ParsedFrame {
  name: string | undefined;
  file: string;
  line: number;
  column: number;
}

const FRAME = /^\s+at (?:(.*?) \(|async )?((?:file:|\/).*?):(\d+):(\d+)\)?$/gm;

export const toFilePath = (file: string): string => (file.startsWith("file:") ? fileURLToPath(file) : file);

/** The frames that are in a file, innermost first. Those in Node's own modules are skipped. */
export function parseStackTrace(stack: string): ParsedFrame[] {
  return [...stack.matchAll(FRAME)].map(([, name, file = "", line, column]) => ({
    name,
    file: toFilePath(file),
    line: Number(line),
    column: Number(column),
  }));
}
