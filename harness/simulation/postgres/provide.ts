// Runs in the parent process, and starts a PostgreSQL server for each simulation child process, which cannot spawn
// processes itself.

import { HarnessError } from "../../core/errors.ts";
import type { Supervisor } from "../../core/supervisor/parent.ts";
import { type PostgresRuntime, preparePostgresRuntime } from "../../postgres/data-folder.ts";
import { findPostgres } from "../../postgres/find.ts";
import { runSetup } from "../../postgres/run-setup.ts";
import { type PostgresServer, startPostgres } from "../../postgres/server.ts";
import { NEEDS_POSTGRES } from "../../postgres/setup.ts";
import type { ProcessOwner, WatchedProcess } from "../process/simulation-process.ts";
import type { SimulationRef } from "../scene/definition.ts";
import type { virtualRunner } from "../virtual/runner.ts";
import { Cluster } from "./cluster.ts";
import { IN_LOCKSTEP, stopClockForSetup } from "./variant.ts";

type Runner = typeof virtualRunner;
type Child = WatchedProcess<Runner>;

/**
 * The PostgreSQL binaries, and the data directory after a simulation's setup. Each server starts from a copy of that
 * directory.
 */
interface Prepared {
  programs: PostgresRuntime;
  data: string;
}

/** Caches the prepared data directories per supervisor, because closing a supervisor deletes them. */
const prepared = new WeakMap<Supervisor, Map<string, Promise<Prepared>>>();

/**
 * Wraps a simulation child process, so that it gets a private PostgreSQL server on demand. The server stops when the
 * child ends.
 */
export function withPostgres(child: Child, simulation: SimulationRef, owner: ProcessOwner): Child {
  const { supervisor } = owner;
  const ofRun = prepared.getOrInsertComputed(supervisor, () => new Map());
  const key = `${simulation.file}#${simulation.member}`;
  let [server, isEnded]: [PostgresServer | undefined, boolean] = [undefined, false];
  let connected: Promise<void> | undefined;
  const connect = async () => {
    const preparing = ofRun.getOrInsertComputed(key, () => prepare(child, simulation, owner));
    const { programs, data } = await preparing.catch((error: unknown) => {
      ofRun.delete(key);
      throw error;
    });
    server = await startPostgres({ programs, supervisor, variant: IN_LOCKSTEP, data });
    if (isEnded) server.end();
    await child.call("usePostgres", server.folder);
  };
  return {
    ...child,
    async call(name, ...args): Promise<Awaited<ReturnType<Runner[typeof name]>>> {
      if (!connected && !ofRun.has(key)) {
        try {
          return await child.call(name, ...args);
        } catch (error) {
          if (!(error instanceof HarnessError) || error.code !== NEEDS_POSTGRES) throw error;
        }
      }
      connected ??= connect();
      await connected;
      return await child.call(name, ...args);
    },
    end() {
      isEnded = true;
      child.end();
      server?.end();
    },
  };
}

async function prepare(
  child: Child,
  simulation: SimulationRef,
  { supervisor, signal }: ProcessOwner,
): Promise<Prepared> {
  const onProgress = (line: string) => process.stderr.write(`${line}\n`);
  const programs = await preparePostgresRuntime(await findPostgres({ supervisor, onProgress }), supervisor);
  const server = await startPostgres({ programs, supervisor, variant: IN_LOCKSTEP });
  const { folder } = server;
  signal.addEventListener("abort", server.end);
  try {
    const { setup, startMs } = await child.call("setUpPostgres", simulation, folder);
    if (setup) {
      const rewrite = await stopClockForSetup(folder, startMs, simulation.file);
      const pairs = [simulation.app?.env ?? []].flat().map((pair) => String(pair).split(/=(.*)/s, 2));
      const given = Object.fromEntries(pairs);
      await runSetup(setup, { file: simulation.file, folder, supervisor, signal, rewrite, given });
    }
    const cluster = await Cluster.open(folder);
    await cluster.keep(simulation.app?.scenario !== undefined).finally(() => cluster.close());
    await server.stop();
    return { programs, data: `${folder}/data` };
  } catch (error) {
    server.end();
    throw error;
  } finally {
    signal.removeEventListener("abort", server.end);
  }
}
