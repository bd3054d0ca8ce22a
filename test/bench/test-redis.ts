import { spawn } from "node:child_process";
import { once } from "node:events";
import { connect } from "node:net";
import { tmpdir } from "node:os";
import { setTimeout as sleep } from "node:timers/promises";
import { execa } from "execa";
import { freePort } from "../../harness/core/ports.ts";
import { findRedis } from "../../harness/redis/find.ts";
import type { RedisInstallation } from "../../harness/redis/find-system.ts";
import { testRedis } from "../../harness/test-redis/test-redis.ts";
import { type Benchmark, type Figure, median } from "./figure.ts";
import { sized } from "./size.ts";

const RUNS = sized(15, 1);
const FIRST_RUNS = sized(5, 1);
const KINDS = [
  ["real", 1.5],
  ["simulated", 1],
] as const;

/** Measures how long a test waits for `testRedis` to start a server. */
export const testRedisReady: Benchmark = {
  name: "testRedis",
  method: `Time until PING is answered, medians of ${RUNS} starts. The first call in a process also starts a helper process (${FIRST_RUNS} starts)`,
  async run() {
    const redis = await findRedis();
    const figures: Figure[] = [];
    for (const [server, atMost] of KINDS) {
      const times = { bare: [] as number[], first: [] as number[], later: [] as number[] };
      const open = await testRedis({ server });
      for (let run = 0; run < RUNS; run++) {
        times.bare.push(await bareMs(redis));
        times.later.push(await laterMs(server));
        if (run < FIRST_RUNS) times.first.push(await firstMs(server));
      }
      await open.close();
      for (const call of ["later", "first"] as const) {
        const [ms, bare] = [median(times[call]), median(times.bare)];
        figures.push({
          name: `${server}, ${call} call`,
          measured: `${ms.toFixed(1)} ms`,
          peer: `redis-server ${bare.toFixed(1)} ms`,
          ratio: ms / bare,
          goal: { atMost },
        });
      }
    }
    return figures;
  },
};

async function bareMs({ server, env }: RedisInstallation): Promise<number> {
  const port = await freePort();
  const startMs = performance.now();
  const args = ["--port", String(port), "--bind", "127.0.0.1", "--save", ""];
  const child = spawn(server, args, { cwd: tmpdir(), env: { ...process.env, ...env }, stdio: "ignore" });
  while (!(await answers(port))) await sleep(1);
  const tookMs = performance.now() - startMs;
  child.kill("SIGKILL");
  await once(child, "exit");
  return tookMs;
}

async function laterMs(server: "real" | "simulated"): Promise<number> {
  const startMs = performance.now();
  const redis = await testRedis({ server });
  await answers(redis.port);
  const tookMs = performance.now() - startMs;
  await redis.close();
  return tookMs;
}

async function firstMs(server: string): Promise<number> {
  const program = `
    const startMs = performance.now();
    require("holdfast").testRedis({ server: "${server}" }).then((redis) => {
      const socket = net.connect(redis.port, redis.host).once("data", () => {
        console.log(performance.now() - startMs);
        socket.destroy();
      });
      socket.write("PING\\r\\n");
    });`;
  return Number((await execa(process.execPath, ["--input-type=commonjs", "-e", program])).stdout);
}

function answers(port: number): Promise<boolean> {
  const socket = connect(port, "127.0.0.1");
  socket.write("PING\r\n");
  return once(socket, "data")
    .then(Boolean, () => false)
    .finally(() => socket.destroy());
}
