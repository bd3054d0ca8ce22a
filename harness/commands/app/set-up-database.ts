import { join } from "node:path";
import { UsageError } from "../../core/errors.ts";
import type { Supervisor } from "../../core/supervisor/parent.ts";
import { findProject } from "../../postgres/command.ts";
import type { PostgresServer } from "../../postgres/server.ts";
import { postgresSetupSchema } from "../../postgres/setup.ts";
import { startAndSetUp } from "../../postgres/start-plain.ts";
import type { CommandIo } from "../io.ts";
import { readPostgresSetup } from "./postgres.ts";

/**
 * Starts the run's private PostgreSQL and runs the setup command in the working directory. If the command fails, it is retried on a
 * new server in the folder of the nearest package.json, which command lines written for 0.4 rely on.
 * @param written the value of `--postgres`
 */
export async function setUpDatabase(
  written: string,
  supervisor: Supervisor,
  io: CommandIo,
  serverEnv: Record<string, string> = {},
): Promise<PostgresServer> {
  const { cwd, signal, progress, environment } = io;
  const setup = postgresSetupSchema.parse(readPostgresSetup(written, cwd));
  const file = join(cwd, "package.json");
  try {
    return await startAndSetUp(setup, file, supervisor, { signal, cwd, serverEnv, environment });
  } catch (error) {
    const project = findProject(file);
    const hasFailed = error instanceof UsageError && error.code === "BAD_SIMULATION";
    if (!hasFailed || !("command" in setup) || project === cwd) throw error;
    progress.note(`The database setup failed in ${cwd}, so Holdfast retries it in ${project}.`);
    return await startAndSetUp(setup, file, supervisor, { signal, serverEnv, environment }).catch(() =>
      Promise.reject(error),
    );
  }
}
