// Runs `harness` in a network namespace that has only one loopback address.
import { execa } from "execa";
import { alone } from "./loopback-namespace.ts";
import { bin } from "./run-harness.ts";

export { canBeAlone } from "./loopback-namespace.ts";

const load = ["--workers", "2", "--rounds", "1", "--rate", "600", "--job-time", "constant(20ms)"];

/**
 * Runs `harness` in the namespace. The shell command `server` runs there in the background, and `before` completes
 * first.
 */
export function harnessAlone(args: readonly string[], cwd: string, { server = "sleep 0", before = ":" } = {}) {
  const script = `${server} >/dev/null & ${before}; "$@"; code=$?; kill $! 2>/dev/null; exit $code`;
  const [file, ...rest] = [...alone, "sh", "-c", script, "sh", process.execPath, bin, ...args];
  return execa(file, rest, { cwd, reject: false });
}

/** Runs `harness lock --json` with a small load, in a namespace with one loopback address. */
export const lockAlone = (args: readonly string[], cwd: string) =>
  harnessAlone(["lock", "--json", ...load, ...args], cwd);
