// Routes each worker's PostgreSQL connections through the fault proxy, so that network faults apply to them. The path
// is: worker, its own gateway port, its own proxy listener, the tunnel's exit, PostgreSQL.

import net from "node:net";
import type { ByteConnection, ConnectionAcceptor } from "../../core/wire.ts";
import { pipe, wrapSocketAsByteConnection } from "../../core/wire.ts";
import type { FaultDefinition } from "../../faults/fault.ts";
import type { FaultProxy } from "../../faults/proxy/fault-proxy.ts";
import { ConnectionOwners } from "../../faults/proxy/owners.ts";
import { POSTGRES_PORT } from "../../postgres/address.ts";
import { definePostgresRestart, refuseLogin } from "../../postgres/faults.ts";
import type { Gateway } from "../../postgres/gateway.ts";
import { watchStatements } from "../../postgres/statement-watch.ts";
import { enterTunnel, leaveTunnel } from "../../postgres/tunnel.ts";
import { isInPrivateNetwork } from "../../sandbox/current.ts";
import { createStatementReader, type Statement } from "../record/statements.ts";

export interface ProxiedPostgres {
  node: string;
  /**
   * The PostgreSQL port for each client. Index 0 is for the producer and `--check`, which get no faults; the rest are
   * the workers'.
   */
  ports: readonly string[];
  restart: FaultDefinition;
  /**
   * Calls back for each statement of a worker, before its reply reaches the proxy. Returns a function that stops this.
   */
  onStatement(listener: StatementListener): () => void;
  /** The ids of jobs from earlier fault tests whose rows may still be in this database. */
  earlierJobs: Set<string>;
}

type StatementListener = (worker: number, statement: Statement) => void;

/**
 * Puts PostgreSQL behind the fault proxy. The fourth argument lists the clients' names at the proxy: first the
 * producer's, then each worker's.
 */
export async function proxyPostgres(
  gateway: Gateway,
  proxy: FaultProxy,
  node: string,
  [, ...workers]: readonly string[],
  { runId, takePort }: { runId: string; takePort(): Promise<number> },
): Promise<ProxiedPostgres> {
  const { server, address } = gateway;
  let outages = 0;
  const listeners = new Set<StatementListener>();
  function acceptWatched(client: ByteConnection, source: string): ByteConnection {
    const read = createStatementReader();
    const accept: ConnectionAcceptor = (watched) => server.accept(watched, source);
    return watchStatements(client, accept, (batch) => {
      const statement = read(batch);
      if (statement) for (const listener of listeners) listener(workers.indexOf(source) + 1, statement);
    });
  }
  const exitPort = await gateway.listen((tunnel) =>
    leaveTunnel(tunnel, (client, source) => (outages > 0 ? refuseLogin(client) : acceptWatched(client, source))),
  );
  const upstream = { host: address.host, port: exitPort };
  const entrances = await Promise.all(
    workers.map(async (source): Promise<ConnectionAcceptor> => {
      const listen = { host: address.host, port: await takePort() };
      const entrance = await proxy.addNode({ name: node, upstream, listen, source });
      return (client) => enterTunnel(client, source, dial(entrance));
    }),
  );
  const ports = await Promise.all(entrances.map(async (accept) => String(await gateway.listen(accept))));
  if (isInPrivateNetwork()) {
    // All processes share port 5432, so look up each connection's owner to apply that worker's faults.
    const owners = new ConnectionOwners(runId);
    await gateway.listen((client, from) => {
      const enter = entrances[workers.indexOf(owners.findSource({ from, to: POSTGRES_PORT }) ?? "")];
      return enter ? enter(client) : server.accept(client);
    }, POSTGRES_PORT);
  }
  const restart = definePostgresRestart(() => {
    outages += 1;
    server.shutDown((source) => workers.includes(source));
    return () => {
      outages -= 1;
    };
  });
  return {
    node,
    ports: [address.port, ...ports],
    restart,
    earlierJobs: new Set(),
    onStatement(listener) {
      listeners.add(listener);
      return () => listeners.delete(listener);
    },
  };
}

const dial =
  (address: { host: string; port: number }): ConnectionAcceptor =>
  (client) => {
    const socket = net.connect({ ...address, noDelay: true });
    pipe(socket, client);
    return wrapSocketAsByteConnection(socket);
  };
