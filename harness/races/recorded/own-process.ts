// Most tests call their application within their own process. This module preloads hooks that forward those requests to
// the started service.
import { chmodSync, readFileSync, writeFileSync } from "node:fs";
import { delimiter, join } from "node:path";
import { z } from "zod";
import { resolveDistFile } from "../../core/folders.ts";
import { makeSupervisedTempFolder, type Supervisor } from "../../core/supervisor/parent.ts";
import type { Environment } from "../../service/shell.ts";
import { PYTHON_PRELOAD_SOURCE } from "./preload/python.ts";
import { type ForwardingLogEntry, type ForwardSettings, SETTINGS_VARIABLE } from "./preload/settings.ts";

const logEntrySchema = z.object({ kind: z.enum(["forwarded", "mock", "refused"]), subject: z.string() });

export type ForwardingLog = Record<ForwardingLogEntry["kind"], string[]>;

export interface Forwarding {
  /**
   * The environment variables for the user's test command, including those that preload Holdfast's request-forwarding
   * hooks.
   */
  env: Environment;
  /** Reads the log in which the hooks inside the test processes record which requests they forwarded. */
  readNotes(): ForwardingLog;
}

export function prepareForwarding(env: Environment, baseUrl: string, cwd: string, supervisor: Supervisor): Forwarding {
  const folder = makeSupervisedTempFolder(supervisor);
  const notesFile = join(folder, "notes.ndjson");
  // Make the folder world-readable, because the user's tests may run as a different OS user.
  chmodSync(folder, 0o755);
  writeFileSync(join(folder, "sitecustomize.py"), PYTHON_PRELOAD_SOURCE);
  writeFileSync(notesFile, "");
  const preload = JSON.stringify(resolveDistFile("harness/races/recorded/preload/entry.js"));
  return {
    env: {
      ...env,
      [SETTINGS_VARIABLE]: JSON.stringify({ baseUrl, cwd, notesFile } satisfies ForwardSettings),
      NODE_OPTIONS: `${env.NODE_OPTIONS ?? ""} --require ${preload}`.trim(),
      PYTHONPATH: [folder, env.PYTHONPATH].filter(Boolean).join(delimiter),
    },
    readNotes() {
      // Drop the last line, which is either empty or was left incomplete by a killed process.
      const lines = [...new Set(readFileSync(notesFile, "utf8").split("\n").slice(0, -1))].sort();
      const notes: ForwardingLog = { forwarded: [], mock: [], refused: [] };
      for (const { kind, subject } of lines.map((line) => logEntrySchema.parse(JSON.parse(line))))
        notes[kind].push(subject);
      return notes;
    },
  };
}
