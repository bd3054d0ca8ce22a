// @socket.io/redis-streams-adapter 0.3.1: a server that has not read an entry yet reads from "$" again after a
// reconnect. It misses the broadcasts sent while it was disconnected. A server that has read an entry resumes there.
//   npm install @socket.io/redis-streams-adapter@0.3.1 socket.io@4 socket.io-client@4 ioredis
//   node redis-streams-adapter-lost-broadcast.mjs PORT_OF_AN_EMPTY_REDIS
import { once } from "node:events";
import { createServer } from "node:http";
import { setTimeout as sleep } from "node:timers/promises";
import { createAdapter } from "@socket.io/redis-streams-adapter";
import { Redis } from "ioredis";
import { Server } from "socket.io";
import { io } from "socket.io-client";

const connect = () => new Redis(Number(process.argv[2]), "127.0.0.1", { retryStrategy: () => 1_000 });
const sender = new Server({ adapter: createAdapter(connect()) });
const http = createServer();
new Server(http, { adapter: createAdapter(connect()) });
await once(http.listen(0, "127.0.0.1"), "listening");

const received = [];
const client = io(`http://127.0.0.1:${http.address().port}`, { transports: ["websocket"] });
await once(
  client.on("news", (news) => received.push(news)),
  "connect",
);
await sleep(1_000);

const admin = connect();
for (const round of ["first", "second"]) {
  const readers = (await admin.client("LIST")).matchAll(/^id=(\d+).* cmd=xread /gm);
  for (const [, id] of readers) await admin.client("KILL", "ID", id);
  sender.emit("news", `during the ${round} reconnect`);
  await sleep(4_000);
  sender.emit("news", `after the ${round} reconnect`);
  await sleep(1_000);
}
console.log(JSON.stringify(received));
process.exit();
