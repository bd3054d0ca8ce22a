// Chooses the file for a job's rows, so that following the advice overwrites nothing.
import { existsSync, readFileSync } from "node:fs";
import { resolve } from "node:path";
import { tryOr } from "../../../core/try-or.ts";
import { STEP_SEPARATOR } from "../../../postgres/setup.ts";
import { isSqlWrite, withoutComments } from "../../../postgres/sql-text.ts";

export interface SeedFile {
  name: string;
  /** Whether `--postgres` already runs the file. Otherwise it does not exist. */
  isGiven: boolean;
  sql: string;
}

const isSeed = (sql: string): boolean => isSqlWrite(sql) && !/\b(create|alter)\s+table\b/i.test(withoutComments(sql));

/** @param setup the value of `--postgres` */
export function findSeedFile(setup: string | undefined, cwd: string): SeedFile {
  const read = (name: string) => tryOr(() => readFileSync(resolve(cwd, name), "utf8"), "");
  const given = setup?.split(STEP_SEPARATOR).findLast((step) => /\.sql$/i.test(step) && isSeed(read(step)));
  if (given) return { name: given, isGiven: true, sql: read(given) };
  let name = "seed.sql";
  for (let number = 2; existsSync(resolve(cwd, name)); number++) name = `seed-${number}.sql`;
  return { name, isGiven: false, sql: "" };
}

/** Says where SQL goes, as a clause. @param what such as `this draft` */
export const adviseOnSaving = ({ name, isGiven }: SeedFile, what: string): string =>
  isGiven ? `append ${what} to ${name}` : `save ${what} as ${name}, and add another option --postgres ${name}`;
