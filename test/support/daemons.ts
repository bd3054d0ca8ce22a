import { readFileSync } from "node:fs";
import { onTestFinished } from "vitest";
import { type ProcessIdentity, parseProcStat, signalProcess } from "../../harness/core/supervisor/process-identity.ts";

/** Returns code for a user's module that starts a child process and a daemon with an empty environment, and records both in `file`. */
export const startChildren = (file: string): string => `
for (const options of [{}, { detached: true, env: {} }]) {
  const fs = process.getBuiltinModule("fs");
  const { pid } = process.getBuiltinModule("child_process").spawn("/bin/sleep", ["600"], { stdio: "ignore", ...options });
  fs.appendFileSync(${JSON.stringify(file)}, fs.readFileSync("/proc/" + pid + "/stat"));
}`;

/** Returns the processes that `startChildren` recorded. They are killed when the test ends. */
export function childrenIn(file: string): ProcessIdentity[] {
  const stats = readFileSync(file, "utf8").trim().split("\n");
  const children = stats.map((stat) => ({ pid: Number.parseInt(stat, 10), startTime: parseProcStat(stat)!.startTime }));
  onTestFinished(() => {
    for (const child of children) signalProcess(child, "SIGKILL");
  });
  return children;
}
