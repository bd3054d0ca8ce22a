import { constants } from "node:buffer";
import { closeSync, openSync, readFileSync, readSync, statSync } from "node:fs";
import JSON5 from "json5";
import { UsageError } from "./errors.ts";
import { tryOr } from "./try-or.ts";

/** Reads users' text files, handling the encodings and line endings that editors, shells and Git produce. */

/** Detects UTF-16, as PowerShell and Notepad write it, from the byte order mark or a zero byte in the first character. */
export function detectUtf16Encoding([first, second]: Uint8Array): "utf-16le" | "utf-16be" | undefined {
  if ((first === 0xff && second === 0xfe) || (first !== 0 && second === 0)) return "utf-16le";
  return (first === 0xfe && second === 0xff) || (first === 0 && second) ? "utf-16be" : undefined;
}

const inMegabytes = (bytes: number): string => `${Math.floor(bytes / 1e6).toLocaleString("en-US")} MB`;

/**
 * Refuses a file that no string can hold, before anything tries to load it into memory. The caller reports a missing file.
 * @throws UsageError that states the limit
 */
export function refuseLargeFile(path: string): void {
  const size = tryOr(() => statSync(path).size, 0);
  if (size <= constants.MAX_STRING_LENGTH) return;
  throw new UsageError(
    `${path} is too large: it has ${inMegabytes(size)}, and the limit is ${inMegabytes(constants.MAX_STRING_LENGTH)}. Check that you named the right file.`,
    { code: "TOO_LARGE" },
  );
}

/** The first bytes of a file, which identify its format. */
export function readFileStart(path: string, length: number): Buffer {
  const descriptor = openSync(path, "r");
  try {
    const bytes = Buffer.alloc(length);
    return bytes.subarray(0, readSync(descriptor, bytes));
  } finally {
    closeSync(descriptor);
  }
}

/** Whether a file is in UTF-16, in which Node cannot load a module. */
export const isUtf16File = (path: string): boolean =>
  tryOr(() => detectUtf16Encoding(readFileStart(path, 2)) !== undefined, false);

/** A module's source as Node reads it, with its line endings unchanged. Unlike Node, it also decodes UTF-16. */
export function readModuleSource(path: string): string {
  const bytes = readFileSync(path);
  return new TextDecoder(detectUtf16Encoding(bytes) ?? "utf-8").decode(bytes);
}

/** The text of a file, without a byte order mark, and with `\n` at the end of lines. @throws UsageError if no string can hold it */
export function readTextFile(path: string): string {
  refuseLargeFile(path);
  const bytes = readFileSync(path);
  let text: string;
  try {
    text = new TextDecoder(detectUtf16Encoding(bytes) ?? "utf-8", { fatal: true }).decode(bytes);
  } catch {
    text = new TextDecoder(detectUtf16Encoding(bytes) ?? "windows-1252").decode(bytes);
  }
  return text.replace(/\r+\n|\r/g, "\n");
}

/** Replaces no-break spaces with plain ones in YAML indents and after `:` and `-`. YAML copied from a web page often has them. */
export const replaceNoBreakSpacesInYaml = (yaml: string): string =>
  yaml.replace(/\u00a0(?<=(?:^|[:-])[ \u00a0]+)/gm, " ");

/**
 * Reads JSON, also with comments and trailing commas.
 * @throws SyntaxError whose message continues a sentence about the file: `its end is missing`
 */
export function parseJson(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    // Fall back to JSON5, which is slower, but accepts comments and reports the line of a syntax error.
  }
  try {
    return JSON5.parse(text);
  } catch (error) {
    throw new SyntaxError(whyNoJson(text, error as JsonError), { cause: error });
  }
}

type JsonError = SyntaxError & { lineNumber: number; columnNumber: number };

function whyNoJson(text: string, { message, lineNumber, columnNumber }: JsonError): string {
  if (text.trim() === "") return "the file is empty";
  if (message.includes("end of input")) return "its end is missing";
  const found = /character ('.+') at/.exec(message)?.[1] ?? "character";
  const hint = /[“”‘’„]/.test(found) ? '; write straight quotes (")' : "";
  return `it is not JSON (line ${lineNumber}, column ${columnNumber}: unexpected ${found}${hint})`;
}

/** Parses a JSON file, or returns undefined on any error. Use it where a later read reports the error. */
export function tryReadJsonFile(path: string): unknown {
  return tryOr(() => parseJson(readTextFile(path)), undefined);
}
