// Scans a project inside a sandbox, because the scan loads the user's modules to verify its commands.
import { serveInSandbox } from "../sandboxed/inside.ts";
import type { ScanOutput, ScanTask } from "./sandboxed.ts";
import { formatCommand, formatScan, scanProject } from "./scan.ts";

serveInSandbox(async ({ folder, showsAll }: ScanTask, { cwd }): Promise<ScanOutput> => {
  const scan = await scanProject(folder);
  const commands = scan.groups.flat().map((suggestion) => formatCommand(suggestion, cwd));
  return { text: formatScan(scan, cwd, showsAll), commands };
});
