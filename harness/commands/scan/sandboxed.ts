import type { CommandIo } from "../io.ts";
import { planDefaultSandbox } from "../sandboxed/plan.ts";
import { runInSandbox } from "../sandboxed/run.ts";

export interface ScanTask {
  folder: string;
  showsAll: boolean;
}

export interface ScanOutput {
  text: string;
  commands: string[];
}

export const scanInSandbox = (task: ScanTask, io: CommandIo): Promise<ScanOutput> =>
  runInSandbox(
    "harness/commands/scan/entry.js",
    task,
    { ...planDefaultSandbox(task.folder), isKilledOnAbort: true },
    io,
  );
