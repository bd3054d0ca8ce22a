import { once } from "node:events";
import { connect, createServer } from "node:net";

/**
 * Starts a proxy for the Redis at `redisPort`. `onReply` receives each chunk from Redis, and the client socket to
 * forward it to.
 */
export async function startReplyProxy(redisPort, onReply) {
  const server = createServer((client) => {
    const redis = connect(redisPort, "127.0.0.1");
    client.pipe(redis);
    redis.on("data", (chunk) => onReply(chunk, client));
    client.on("close", () => redis.destroy());
    for (const socket of [client, redis]) socket.on("error", () => {});
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  return server.address().port;
}
