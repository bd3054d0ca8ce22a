import { once } from "node:events";
import net from "node:net";
import { makeSupervisedTempFolder, type Supervisor } from "../core/supervisor/parent.ts";
import type { RedisServer } from "../redis/server.ts";
import { isInPrivateNetwork, requireRedisLogin } from "../sandbox/current.ts";
import type { TestServerAddress } from "../sandbox/servers/addresses.ts";

const LOOPBACK = "127.0.0.1";
const USUAL_PORT = 6_379;

/**
 * Provides a throwaway Redis for a setup command, which may boot the whole application to run its migrations. Few
 * commands need it, so it starts only at the first connection.
 */
export async function openScratchRedis(
  supervisor: Supervisor,
  fail: (error: Error) => void,
): Promise<{ address: TestServerAddress; close(): Promise<void> }> {
  const password = requireRedisLogin();
  let starting: Promise<RedisServer> | undefined;
  const start = async () => {
    const { findRedis } = await import("../redis/find.ts");
    const { startRedisServer } = await import("../redis/server.ts");
    const redis = await findRedis({ supervisor });
    const folder = makeSupervisedTempFolder(supervisor);
    return await startRedisServer({ redis, supervisor, folder, name: "setup", password });
  };
  const listener = net.createServer((client) => {
    client.on("error", () => {});
    starting ??= start();
    starting.then(({ host, port }) => {
      const server = net.connect(port, host).on("error", () => client.destroy());
      client.pipe(server).pipe(client);
    }, fail);
  });
  await once(listener.listen(isInPrivateNetwork() ? USUAL_PORT : 0, LOOPBACK), "listening");
  const { port } = listener.address() as net.AddressInfo;
  return {
    address: { url: `redis://${LOOPBACK}:${port}`, host: LOOPBACK, port: String(port) },
    async close() {
      listener.close();
      await (await starting?.catch(() => undefined))?.stop();
    },
  };
}
