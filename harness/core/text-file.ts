import { constants, isUtf8 } from "node:buffer";
import { closeSync, openSync, readFileSync, readSync, statSync } from "node:fs";
import { getBOMEncoding, legacyHookDecode } from "@exodus/bytes/encoding-lite.js";
import JSON5 from "json5";
import { UsageError } from "./errors.ts";
import { tryOr } from "./try-or.ts";

// Reads users' text files. They are UTF-8, unless a byte order mark says that they are UTF-16.

const inMegabytes = (bytes: number): string => `${Math.floor(bytes / 1e6).toLocaleString("en-US")} MB`;

/**
 * Refuses a file that no string can hold, or that exceeds `maxBytes`, before anything tries to load it into memory. The
 * caller reports a missing file.
 * @throws UsageError that states the limit
 */
export function refuseLargeFile(path: string, maxBytes = constants.MAX_STRING_LENGTH): void {
  const size = tryOr(() => statSync(path).size, 0);
  if (size <= maxBytes) return;
  throw new UsageError(
    `${path} is too large: it has ${inMegabytes(size)}, and the limit is ${inMegabytes(maxBytes)}. Check that you named the right file.`,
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
  tryOr(() => getBOMEncoding(readFileStart(path, 2)) !== null, false);

/**
 * A file's text as Node reads it, with its line endings unchanged, and U+FFFD for invalid bytes. Unlike Node, it also
 * decodes UTF-16.
 */
export const readModuleSource = (path: string): string => legacyHookDecode(readFileSync(path));

/**
 * The text of a file, without a byte order mark, and with `\n` at the end of lines.
 * @throws UsageError if no string can hold it, or if it has another encoding, which could only be guessed
 */
export function readTextFile(path: string): string {
  refuseLargeFile(path);
  const bytes = readFileSync(path);
  const text = legacyHookDecode(bytes).replace(/\r+\n|\r/g, "\n");
  if (getBOMEncoding(bytes)?.startsWith("utf-16") || (isUtf8(bytes) && !bytes.subarray(0, 2).includes(0))) return text;
  const line = text.slice(0, text.search(/[\0\ufffd]/)).split("\n").length;
  throw new UsageError(`${path} is not UTF-8 text (line ${line}). Save it as UTF-8.`, { code: "BAD_ENCODING" });
}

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

/** The strings, comments, bare words and punctuation of JSON5. */
const JSON_TOKEN = /"(?:[^"\\]|\\.)*"|'(?:[^'\\]|\\.)*'|\/\/[^\n]*|\/\*.*?\*\/|[\p{L}\d_$]+|[{}:]/gsu;

/**
 * Like `parseJson`, for a text that a person wrote. JSON would silently drop the first of two equal keys.
 * @param section the only top-level key that matters, if the rest of the file belongs to other tools
 * @throws SyntaxError
 */
export function parseWrittenJson(text: string, section?: string): unknown {
  const value = parseJson(text);
  // The keys so far of each object that is still open, from the outside in.
  const open: string[][] = [];
  let word = "";
  for (const { 0: token, index } of text.matchAll(JSON_TOKEN)) {
    if (token === "{") open.push([]);
    else if (token === "}") open.pop();
    else if (token === ":") {
      const key: string = /^["']/.test(word) ? JSON5.parse(word) : word;
      const isRepeated = open.at(-1)!.includes(key);
      open.at(-1)!.push(key);
      if (isRepeated && (section === undefined || open[0]!.at(-1) === section))
        throw new SyntaxError(
          `it repeats the key "${key}" (line ${text.slice(0, index).split("\n").length}). Keep only one`,
        );
    } else if (!token.startsWith("/")) word = token;
  }
  return value;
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
