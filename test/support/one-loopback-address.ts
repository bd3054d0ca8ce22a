// Runs the command in a network with one loopback address.
import { execa } from "execa";
import { alone } from "./loopback-namespace.ts";
import { bin } from "./run-harness.ts";

export { canBeAlone } from "./loopback-namespace.ts";

const load = ["--workers", "2", "--rounds", "1", "--rate", "600", "--job-time", "constant(20ms)"];

/** Runs the command in such a network. `server`: a command that runs there meanwhile. `before`: one that ends before. */
export function harnessAlone(args: readonly string[], cwd: string, { server = "sleep 0", before = ":" } = {}) {
  const script = `${server} >/dev/null & ${before}; "$@"; code=$?; kill $! 2>/dev/null; exit $code`;
  const [file, ...rest] = [...alone, "sh", "-c", script, "sh", process.execPath, bin, ...args];
  return execa(file, rest, { cwd, reject: false });
}

/** `harness lock --json` of a small load, in such a network. */
export const lockAlone = (args: readonly string[], cwd: string) =>
  harnessAlone(["lock", "--json", ...load, ...args], cwd);
