import type { Supervisor } from "../core/supervisor/parent.ts";
import { preparePostgresRuntime } from "./data-folder.ts";
import { findPostgres } from "./find.ts";
import { PlainServer } from "./plain-server.ts";
import { runSetup, type SetupPlace } from "./run-setup.ts";
import { type PostgresServer, type ServerOptions, startPostgres } from "./server.ts";
import type { PostgresSetup } from "./setup.ts";

/**
 * Starts the PostgreSQL for `replay --real`, and runs its setup files or command.
 * @param file the simulation file
 */
export async function startPlainPostgres(
  setup: PostgresSetup,
  file: string,
  supervisor: Supervisor,
  fail: (error: Error) => void,
): Promise<PlainServer & { end(): void }> {
  const { folder, end } = await startAndSetUp(setup, file, supervisor);
  return Object.assign(await PlainServer.open(folder, { fail }), { end });
}

export async function startAndSetUp(
  setup: PostgresSetup,
  file: string,
  supervisor: Supervisor,
  {
    signal,
    cwd,
    serverEnv,
    environment,
    given,
  }: Pick<SetupPlace, "signal" | "cwd" | "environment" | "given"> & Pick<ServerOptions, "serverEnv"> = {},
): Promise<PostgresServer> {
  const programs = await preparePostgresRuntime(await findPostgres({ supervisor }), supervisor);
  const server = await startPostgres({ programs, supervisor, serverEnv });
  // Stopping the server also aborts a setup that is running SQL files.
  signal?.addEventListener("abort", server.end);
  try {
    await runSetup(setup, { file, cwd, folder: server.folder, supervisor, signal, environment, given });
  } catch (error) {
    server.end();
    throw error;
  } finally {
    signal?.removeEventListener("abort", server.end);
  }
  return server;
}
