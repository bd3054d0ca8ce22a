// Runs before each test file, and reports its processor time to record.ts.
import { existsSync, readFileSync } from "node:fs";
import { afterAll } from "vitest";

const TICKS_PER_S = 100;

/** Only Linux includes the child processes, and only those that have ended. */
function processorS(): number {
  if (!existsSync("/proc/self/stat")) {
    const { user, system } = process.cpuUsage();
    return (user + system) / 1e6;
  }
  const afterName = readFileSync("/proc/self/stat", "utf8").split(") ").at(-1)!.split(" ");
  const [user, system, childrenUser, childrenSystem] = afterName.slice(11, 15).map(Number);
  return (user + system + childrenUser + childrenSystem) / TICKS_PER_S;
}

const beforeS = processorS();

// biome-ignore lint/correctness/noEmptyPattern: Vitest reads the fixtures that a hook needs from this pattern
afterAll(({}, file) => {
  file.meta.processorS = processorS() - beforeS;
});
