// Puts the private PostgreSQL of a real run behind the fault proxy, by the tunnel that `sim.inject` uses:
//
//   worker ─▶ its port of the gateway ─▶ its listener of the proxy ─▶ the exit of the tunnel ─▶ PostgreSQL
import net from "node:net";
import type { Accept } from "../../core/wire.ts";
import { pipe, wireOf } from "../../core/wire.ts";
import type { FaultDefinition } from "../../faults/fault.ts";
import type { FaultProxy } from "../../faults/proxy/fault-proxy.ts";
import { definePostgresRestart, refuseLogin } from "../../postgres/faults.ts";
import type { Gateway } from "../../postgres/gateway.ts";
import { enterTunnel, leaveTunnel } from "../../postgres/tunnel.ts";

export interface ProxiedPostgres {
  /** Its name in the fault language. */
  node: string;
  /** The port for each source. The first is that of the user's commands, which no fault strikes. */
  ports: readonly string[];
  restart: FaultDefinition;
}

/** @param sources the names of the user's commands and of each worker at the proxy */
export async function proxyPostgres(
  gateway: Gateway,
  proxy: FaultProxy,
  node: string,
  [, ...workers]: readonly string[],
): Promise<ProxiedPostgres> {
  const { server, address } = gateway;
  let outages = 0;
  const exitPort = await gateway.listen((tunnel) =>
    leaveTunnel(tunnel, (client, source) => (outages > 0 ? refuseLogin(client) : server.accept(client, source))),
  );
  const upstream = { host: address.host, port: exitPort };
  const ports = await Promise.all(
    workers.map(async (source) => {
      const entrance = await proxy.addNode({ name: node, upstream, source });
      return String(await gateway.listen((client) => enterTunnel(client, source, dial(entrance))));
    }),
  );
  const restart = definePostgresRestart(() => {
    outages += 1;
    server.shutDown((source) => workers.includes(source));
    return () => {
      outages -= 1;
    };
  });
  return { node, ports: [address.port, ...ports], restart };
}

const dial =
  (address: { host: string; port: number }): Accept =>
  (client) => {
    const socket = net.connect({ ...address, noDelay: true });
    pipe(socket, client);
    return wireOf(socket);
  };
