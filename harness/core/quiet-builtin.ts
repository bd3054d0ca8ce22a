import { tryOr } from "./try-or.ts";

/**
 * Loads a built-in module without its ExperimentalWarning, since the user did not import it. Returns undefined if this
 * Node or thread lacks the module, as a worker thread lacks `trace_events`.
 */
export function loadBuiltinQuietly(name: string): object | undefined {
  const { emitWarning } = process;
  process.emitWarning = () => {};
  const module = tryOr(() => process.getBuiltinModule(`node:${name}`), undefined);
  process.emitWarning = emitWarning;
  return module;
}
