import { readdirSync, readFileSync } from "node:fs";
import { onTestFinished } from "vitest";
import { type ProcessIdentity, parseProcStat, signalProcess } from "../../harness/core/supervisor/process-identity.ts";
import { tryOr } from "../../harness/core/try-or.ts";

/**
 * Returns code for a user's module that starts a child process and a daemon with an empty environment, and records both
 * in `file`.
 */
export const startChildren = (file: string): string => `
for (const options of [{}, { detached: true, env: {} }]) {
  const fs = process.getBuiltinModule("fs");
  const { pid } = process.getBuiltinModule("child_process").spawn("/bin/sleep", ["600"], { stdio: "ignore", ...options });
  fs.appendFileSync(${JSON.stringify(file)}, fs.readFileSync("/proc/" + pid + "/stat"));
}`;

/** Returns the processes that `startChildren` recorded. They are killed when the test ends. */
export function childrenIn(file: string): ProcessIdentity[] {
  const stats = readFileSync(file, "utf8").trim().split("\n");
  // A sandbox has its own process ids, so find each process by its start time. One that has ended keeps an id that
  // never exists.
  const sleeping = readdirSync("/proc").flatMap((name) => {
    const stat = tryOr(() => readFileSync(`/proc/${name}/stat`, "latin1"), "");
    return stat.includes(" (sleep) ") ? { pid: Number(name), startTime: parseProcStat(stat)!.startTime } : [];
  });
  const children = stats.map((stat) => {
    const { startTime } = parseProcStat(stat)!;
    return sleeping.find((one) => one.startTime === startTime) ?? { pid: 0, startTime };
  });
  onTestFinished(() => {
    for (const child of children) signalProcess(child, "SIGKILL");
  });
  return children;
}
