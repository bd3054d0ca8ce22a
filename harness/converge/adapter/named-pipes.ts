import { execFileSync } from "node:child_process";
import { messageOf, UnavailableError } from "../../core/errors.ts";

/** Node cannot make a named pipe itself. */
export function makePipes(...paths: readonly string[]): void {
  try {
    execFileSync("mkfifo", ["-m", "600", ...paths]);
  } catch (error) {
    throw new UnavailableError(
      `Replicas that run in a separate process need named pipes, but mkfifo failed: ${messageOf(error)}`,
      {
        code: "NO_PIPES",
        cause: error,
      },
    );
  }
}
