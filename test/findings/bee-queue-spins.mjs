// bee-queue 2.0.0: if the connection breaks while a queue with activateDelayedJobs starts, the process spins for ever.
// Its `ready` promise stays rejected, and the code that activates delayed jobs awaits it again in a busy loop.
//   npm install bee-queue@2.0.0; node bee-queue-spins.mjs PORT_OF_AN_EMPTY_REDIS
import { fork } from "node:child_process";
import { once } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
import Queue from "bee-queue";
import { startReplyProxy } from "./reply-proxy.mjs";

const port = Number(process.argv[2]);
if (process.send) {
  const queue = new Queue("mail", { redis: { host: "127.0.0.1", port }, activateDelayedJobs: true });
  queue.on("error", () => {});
  queue.process(async () => {});
  await sleep(3_000);
  process.exit();
}

let replyWasLost = false;
const proxyPort = await startReplyProxy(port, (chunk, client) => {
  const answersScriptExists = String(chunk).startsWith("*1\r\n:");
  if (replyWasLost || !answersScriptExists) return client.write(chunk);
  replyWasLost = true;
  client.destroy();
});
const worker = fork(process.argv[1], [proxyPort], { stdio: "ignore" });
const spins = await Promise.race([once(worker, "exit").then(() => false), sleep(15_000, true)]);
console.log(JSON.stringify({ replyWasLost, spins }));
worker.kill("SIGKILL");
process.exit();
