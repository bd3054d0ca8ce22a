import { statSync } from "node:fs";
import { resolve } from "node:path";
import { refuseLargeFile } from "../../core/text-file.ts";
import { tryOr } from "../../core/try-or.ts";
import { STEP_SEPARATOR } from "../../postgres/setup.ts";

type Step = string | { command: string };

const SQL_FILE = /^[^\s'"]+\.sql$/i;

/** Converts the values of `--postgres` to a simulation's `postgres` option. */
export function readPostgresSetup(given: string | readonly string[], cwd: string): true | Step | Step[] {
  const setup = [given].flat().join(STEP_SEPARATOR);
  if (setup === "empty") return true;
  const statOf = (path: string) => tryOr(() => statSync(resolve(cwd, path)), undefined);
  // The shell could run neither an SQL file nor a folder, so such a part of a line is never a command.
  const isSql = (part: string) =>
    SQL_FILE.test(part) || statOf(part)?.isDirectory() || (/\.sql$/i.test(part) && statOf(part));
  const steps: Step[] = [];
  for (const part of statOf(setup) ? [setup] : setup.split(STEP_SEPARATOR)) {
    const last = steps.at(-1);
    if (isSql(part) || (part === setup && statOf(part))) {
      refuseLargeFile(resolve(cwd, part));
      steps.push(part);
    } else if (typeof last === "object") last.command += STEP_SEPARATOR + part;
    else steps.push({ command: part });
  }
  return steps.length > 1 ? steps : steps[0]!;
}
