import { existsSync } from "node:fs";
import { resolve } from "node:path";
import { refuseLargeFile } from "../../core/text-file.ts";

/** Converts the value of `--postgres` to a simulation's `postgres` option. */
export function readPostgresSetup(setup: string, cwd: string): true | string | { command: string } {
  if (setup === "empty") return true;
  refuseLargeFile(resolve(cwd, setup));
  return /^\S+\.sql$/i.test(setup) || existsSync(resolve(cwd, setup)) ? setup : { command: setup };
}
