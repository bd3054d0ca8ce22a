// The baseline for the worker-kill benchmark: a minimal crash test that detects only lost jobs, and supports only
// Redis. It takes a snapshot after each write before the job's effect, then restarts Redis and a worker from each one
// with the clock advanced. Usage: SERVER_PORT=N RELAY_PORT=N LIBFAKETIME=path/to/libfaketime.so node crash-states.mjs
// 'COMMAND THAT ADDS A JOB' 'WORKER' 'TEXT OF THE EFFECT'
import { execSync, spawn } from "node:child_process";
import { once } from "node:events";
import { copyFileSync, mkdtempSync, rmSync } from "node:fs";
import { connect, createServer } from "node:net";
import { tmpdir } from "node:os";
import { setTimeout as sleep } from "node:timers/promises";

const [add, work, effect] = process.argv.slice(2);
const { SERVER_PORT, RELAY_PORT } = process.env;
const JUMPS_S = [120, 1200, 7200, 90_000];
const QUIET_MS = 4000;
const folder = mkdtempSync(`${tmpdir()}/states-`);
const envAt = (offsetS, port, libraries = "") => ({
  ...process.env,
  REDIS_URL: `redis://127.0.0.1:${port}`,
  FAKETIME: `+${offsetS}`,
  FAKETIME_DONT_FAKE_MONOTONIC: "1",
  FAKETIME_FORCE_MONOTONIC_FIX: "0",
  NO_FAKE_STAT: "1",
  LD_PRELOAD: `${process.env.LIBFAKETIME} ${libraries}`,
});
const says = (child, text) =>
  new Promise((go) =>
    [child.stdout, child.stderr].map((out) => out.on("data", (data) => `${data}`.includes(text) && go(true))),
  );
const redis = (command) => execSync(`redis-cli -p ${SERVER_PORT} ${command}`).toString();

async function startRedis(offsetS) {
  const server = spawn(
    "redis-server",
    [
      "--port",
      SERVER_PORT,
      "--bind",
      "127.0.0.1",
      "--dir",
      folder,
      "--save",
      "3600 1",
      "--enable-debug-command",
      "yes",
    ],
    { env: envAt(offsetS, 0, "libc.so.6") },
  );
  await says(server, "eady to accept connections");
  return () => server.kill("SIGINT") && once(server, "exit");
}

function startWorker(offsetS, port) {
  const worker = spawn("sh", ["-c", `exec ${work}`], { env: envAt(offsetS, port), detached: true });
  return { done: says(worker, effect), kill: () => process.kill(-worker.pid, "SIGKILL") && once(worker, "exit") };
}

async function connected() {
  while (!/connected_clients:([2-9]|\d\d)/.test(redis("info clients"))) await sleep(100);
}

/** Resolves with a snapshot file for each state of the Redis data between the enqueueing of the job and its effect. */
async function recordStates() {
  const stopRedis = await startRedis(0);
  const states = [];
  let digest;
  const relay = createServer((client) => {
    const server = connect(SERVER_PORT).on("error", () => {});
    let command = "";
    client
      .on("error", () => {})
      .on("data", (data) => {
        command = `${data}`.split("\r\n")[2];
        server.write(data);
      });
    server.on("data", (data) => {
      const before = digest;
      digest &&= redis("debug digest");
      if (digest !== before) {
        redis("save");
        states.push({ file: `${folder}/${states.length}.rdb`, command });
        copyFileSync(`${folder}/dump.rdb`, states.at(-1).file);
      }
      client.write(data);
    });
  }).listen(RELAY_PORT, "127.0.0.1");
  const worker = startWorker(0, RELAY_PORT);
  await connected().then(() => sleep(QUIET_MS));
  digest = "unknown";
  execSync(add, { env: envAt(0, SERVER_PORT), stdio: "ignore" });
  await worker.done;
  const beforeEffect = [...states];
  digest = undefined;
  await worker.kill();
  relay.close();
  await stopRedis();
  return beforeEffect;
}

async function recovers({ file }) {
  copyFileSync(file, `${folder}/dump.rdb`);
  for (const offsetS of JUMPS_S) {
    const stopRedis = await startRedis(offsetS);
    const worker = startWorker(offsetS, SERVER_PORT);
    const isDone = await Promise.race([worker.done, connected().then(() => sleep(QUIET_MS))]);
    await worker.kill();
    await stopRedis();
    if (isDone) return `back after ${offsetS} s`;
  }
  return "LOST";
}

const answers = [];
for (const state of await recordStates()) answers.push(`after ${state.command}: ${await recovers(state)}`);
console.log(`${answers.join("; ")} (${Math.round(process.uptime())} s)`);
rmSync(folder, { recursive: true });
process.exit();
