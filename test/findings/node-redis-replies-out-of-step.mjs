// redis 5.12.5: if a connection is reset in the turn of the event loop in which a command is queued, later commands get
// the replies of other commands, and the newest one hangs. The client writes the command to the closed socket, and
// still waits for its reply.
//   npm install redis@5.12.5; node node-redis-replies-out-of-step.mjs PORT_OF_AN_EMPTY_REDIS
import { setTimeout as sleep } from "node:timers/promises";
import { createClient } from "redis";
import { startReplyProxy } from "./reply-proxy.mjs";

let connection;
const port = await startReplyProxy(Number(process.argv[2]), (chunk, client) => {
  connection = client;
  client.write(chunk);
});
const redis = await createClient({ socket: { host: "127.0.0.1", port } })
  .on("error", () => {})
  .connect();
const echo = (word) => Promise.race([redis.echo(word).catch(({ message }) => message), sleep(2_000, "no reply")]);

// A timer runs before Node reads from its sockets. So the client queues the command, and then notices the reset.
await sleep(10);
connection.resetAndDestroy();
const first = await echo("first");
await sleep(1_000);
const later = await Promise.all([echo("second"), echo("third")]);
console.log(JSON.stringify({ first, later, isReady: redis.isReady }));
process.exit();
