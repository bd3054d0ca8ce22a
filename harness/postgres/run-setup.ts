import { Backend } from "./backend.ts";
import type { CommandOptions } from "./command.ts";
import { runSetupCommand } from "./command.ts";
import { type PostgresSetup, resolveFrom } from "./setup.ts";
import { runSqlFiles } from "./sql-files.ts";

export type SetupPlace = Omit<CommandOptions, "rewrite"> & Partial<CommandOptions>;

/**
 * Runs a database setup that consists of SQL files and commands. A setup function runs inside the simulation instead.
 */
export async function runSetup(setup: PostgresSetup, place: SetupPlace): Promise<void> {
  const { file, folder, rewrite = (sql: string) => sql } = place;
  if ("steps" in setup) for (const step of setup.steps) await runSetup(step, place);
  if ("command" in setup) await runSetupCommand(setup.command, { ...place, rewrite });
  if (!("files" in setup)) return;
  let connections = 0;
  const open = async (database: string) => {
    const backend = await Backend.open(folder, database);
    await backend.query(`select setseed(${-1 / ++connections})`);
    return backend;
  };
  const paths = setup.files.map((path) => resolveFrom(file, path));
  for (const line of await runSqlFiles(paths, open, rewrite)) process.stderr.write(`${line}\n`);
}
