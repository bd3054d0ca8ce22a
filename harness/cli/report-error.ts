import { mkdirSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { HarnessError, messageOf } from "../core/errors.ts";
import { redactSecrets } from "../core/secrets.ts";
import { findSystemResourceError } from "../core/storage-error.ts";
import { type InterruptSignal, signalExitCodes } from "./signals.ts";

interface ErrorReport {
  exitCode: number;
  text: string;
}

/**
 * The message and the exit code for an error. An expected error needs only its message. For any other error, the stack
 * is written to a file, in the run folder if it exists.
 */
export function reportError(thrown: unknown, runFolder: string | undefined, signal?: InterruptSignal): ErrorReport {
  const known = thrown instanceof HarnessError ? thrown : findSystemResourceError(thrown);
  if (known) return { exitCode: known.exitCode, text: printable(messageOf(known)) };
  // A signal ends processes and cancels waits at any point, so the step that was under way may fail in any way.
  if (signal)
    return { exitCode: signalExitCodes[signal], text: printable(`Interrupted by ${signal}: ${messageOf(thrown)}`) };
  const stack = thrown instanceof Error ? redactSecrets(describe(thrown)) : messageOf(thrown);
  const path = storeStack(stack, runFolder) ?? storeStack(stack, tmpdir());
  const where = path === undefined ? stack : `The stack is in ${path}.`;
  return {
    exitCode: 70,
    text: printable(`Internal error in Holdfast: ${messageOf(thrown)}\n${where} Please report it.`),
  };
}

/** Escapes control characters. A message may quote a damaged file, and the terminal must not interpret them. */
function printable(text: string): string {
  // biome-ignore lint/suspicious/noControlCharactersInRegex: these are what is looked for
  return text.replace(/[\0-\x08\x0b-\x1f\x7f-\x9f]/g, (control) => {
    return `\\x${control.charCodeAt(0).toString(16).padStart(2, "0")}`;
  });
}

function storeStack(stack: string, folder: string | undefined): string | undefined {
  if (folder === undefined) return undefined;
  const path = join(folder, `harness-error-${Date.now().toString(36)}-${process.pid}.txt`);
  try {
    mkdirSync(folder, { recursive: true });
    writeFileSync(path, `${stack}\n`);
    return path;
  } catch {
    return undefined;
  }
}

function describe(error: Error): string {
  const cause = error.cause instanceof Error ? `\nCaused by: ${describe(error.cause)}` : "";
  return `${error.stack ?? messageOf(error)}${cause}`;
}
