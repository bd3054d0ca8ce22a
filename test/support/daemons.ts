import { readFileSync } from "node:fs";
import { onTestFinished } from "vitest";
import { type ProcessIdentity, parseProcStat, signalProcess } from "../../harness/core/supervisor/process-identity.ts";

/** Code for a user's module. It starts a child and a daemon without an environment, and notes both in the file. */
export const startChildren = (file: string): string => `
for (const options of [{}, { detached: true, env: {} }]) {
  const fs = process.getBuiltinModule("fs");
  const { pid } = process.getBuiltinModule("child_process").spawn("/bin/sleep", ["600"], { stdio: "ignore", ...options });
  fs.appendFileSync(${JSON.stringify(file)}, fs.readFileSync("/proc/" + pid + "/stat"));
}`;

/** The processes that `startChildren` has noted. They end with the test. */
export function childrenIn(file: string): ProcessIdentity[] {
  const stats = readFileSync(file, "utf8").trim().split("\n");
  const children = stats.map((stat) => ({ pid: Number.parseInt(stat, 10), startTime: parseProcStat(stat)!.startTime }));
  onTestFinished(() => {
    for (const child of children) signalProcess(child, "SIGKILL");
  });
  return children;
}
