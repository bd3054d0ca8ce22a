import { existsSync } from "node:fs";
import { resolve } from "node:path";

/** Converts the value of `--postgres` to a simulation's `postgres` option. */
export function readPostgresSetup(setup: string, cwd: string): true | string | { command: string } {
  if (setup === "empty") return true;
  return /^\S+\.sql$/i.test(setup) || existsSync(resolve(cwd, setup)) ? setup : { command: setup };
}
