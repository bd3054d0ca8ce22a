import type { Listener, VirtualNetwork } from "../../simulation/net/network.ts";
import type { VirtualProcess } from "../../simulation/time/virtual-time.ts";
import { isResp } from "../../traffic/link.ts";
import { hasNonHandshakeCommand } from "./own-address.ts";

/** The simulated processes whose connections are redirected, each with a callback for the addresses that it uses. */
export type RedirectedProcesses = Map<VirtualProcess, (host: string, port: number) => void>;

/** Redirects connections for unknown addresses to the simulated Redis. Call it once all servers are listening. */
export function redirectToSimulatedRedis(network: VirtualNetwork, redisPort: number): RedirectedProcesses {
  const processes: RedirectedProcesses = new Map();
  // Remember the servers' ports now, so that connections to a server are not redirected while it is down.
  const given = new Set(network.listeners.keys());
  network.listenerAt = (host, port, from) => {
    const onOwnAddress = processes.get(from);
    if (!onOwnAddress || given.has(port) || network.listeners.has(port)) return network.listeners.get(port);
    const redis = network.listeners.get(redisPort);
    return redis && onlyForRedisClients(redis, network, () => onOwnAddress(host, port));
  };
  return processes;
}

/** Forwards a connection to Redis if its first bytes are RESP, and resets it otherwise. */
function onlyForRedisClients(redis: Listener, network: VirtualNetwork, onUse: () => void): Listener {
  return {
    process: redis.process,
    accept(client) {
      const server = redis.accept(client);
      let speaksResp: boolean | undefined;
      let isUsed = false;
      return {
        process: server.process,
        receive(bytes) {
          if (speaksResp === undefined) {
            speaksResp = isResp(bytes);
            if (!speaksResp) network.send({ lastNs: 0 }, client.process, () => client.lost());
          }
          if (!isUsed && hasNonHandshakeCommand(String(bytes))) {
            isUsed = true;
            onUse();
          }
          if (speaksResp) server.receive(bytes);
        },
        finished: () => server.finished(),
        lost: () => server.lost(),
      };
    },
  };
}
