// Loaders such as tsx and ts-node compile a file in memory, so a stack frame's line is not a line of the file on disk.
import { findSourceMap } from "node:module";
import { toFilePath } from "../../../core/stack-trace.ts";
import { findPackageOfFile, mapToOriginalSourceLocation } from "../../../traffic/places/places.ts";

const USES_LOADER = /\.[cm]?tsx?$|\b(ts-node|swc-node|babel-node)\b/;

/** Makes Node keep the source maps of such a loader. Other programs are spared the slower start. */
export function keepSourceMapsOfLoader(): void {
  if ([...process.execArgv, ...process.argv].some((word) => USES_LOADER.test(word))) process.setSourceMapsEnabled(true);
}

/**
 * Maps a position in executed code to the original `file:line`. Undefined for code that the compiler added.
 * @param column 1-based
 */
export function locateExecutedCode(file: string, line: number, column: number): string | undefined {
  const map = findPackageOfFile(file) ? undefined : findSourceMap(file);
  if (!map) return mapToOriginalSourceLocation(file, line, column);
  const entry = map.findEntry(line - 1, column - 1);
  if (!("originalSource" in entry) || entry.generatedLine !== line - 1) return undefined;
  const isInMemory = toFilePath(entry.originalSource) === file;
  return isInMemory ? `${file}:${entry.originalLine + 1}` : mapToOriginalSourceLocation(file, line, column);
}
