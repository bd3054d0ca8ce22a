import { join } from "node:path";
import type { Supervisor } from "../../core/supervisor/parent.ts";
import type { PostgresServer } from "../../postgres/server.ts";
import { postgresSetupSchema } from "../../postgres/setup.ts";
import { startAndSetUp } from "../../postgres/start-plain.ts";
import type { CommandIo } from "../io.ts";
import { readPostgresSetup } from "./postgres.ts";

/**
 * Starts the run's private PostgreSQL and runs the setup command in the working directory.
 * @param written the value of `--postgres`
 * @param given the variables of `--env`
 */
export async function setUpDatabase(
  written: string,
  given: Readonly<Record<string, string>>,
  supervisor: Supervisor,
  io: CommandIo,
  serverEnv: Record<string, string> = {},
): Promise<PostgresServer> {
  const { cwd, signal, environment } = io;
  const setup = postgresSetupSchema.parse(readPostgresSetup(written, cwd));
  const file = join(cwd, "package.json");
  return await startAndSetUp(setup, file, supervisor, { signal, cwd, serverEnv, environment, given });
}
