import { Redis } from "ioredis";
import { serveModel } from "../../harness/simulation/redis/serve.ts";
import { type Benchmark, median } from "./figure.ts";
import { sized } from "./size.ts";

const ROUNDS = sized(7, 1);
const CALLS = sized(1_000, 20);

/**
 * A rate limiter's script. The lock release script would be a poor benchmark, because the model runs it without the Lua
 * interpreter.
 */
const SCRIPT = `local count = redis.call("INCRBY", KEYS[1], ARGV[1])
if count == tonumber(ARGV[1]) then redis.call("PEXPIRE", KEYS[1], ARGV[2]) end
return {count, redis.call("PTTL", KEYS[1])}`;

/**
 * Compares the script throughput of the simulated Redis, served over TCP, with that of ioredis-mock, a widely used
 * stub.
 */
export const modelScripts: Benchmark = {
  name: "simulated Redis",
  method: `A rate limiter's script, ${ROUNDS} warm rounds of ${CALLS} calls. CPU time, including the client: ioredis on a loopback port, and ioredis-mock in memory`,
  async run() {
    const { default: RedisMock } = await import("ioredis-mock");
    const served = await serveModel();
    const clients = [new Redis({ host: served.host, port: served.port }), new RedisMock()];
    try {
      const rounds: [modelUs: number, mockUs: number][] = [];
      for (let round = 0; round <= ROUNDS; round++)
        rounds.push([await microsecondsOfCall(clients[0]!, round), await microsecondsOfCall(clients[1]!, round)]);
      rounds.shift();
      return [
        {
          name: "a Lua call",
          measured: `${median(rounds.map(([modelUs]) => modelUs)).toFixed(0)} µs`,
          peer: `ioredis-mock ${median(rounds.map(([, mockUs]) => mockUs)).toFixed(0)} µs`,
          ratio: median(rounds.map(([modelUs, mockUs]) => mockUs / modelUs)),
          goal: { atLeast: 5 },
        },
      ];
    } finally {
      for (const client of clients) client.disconnect();
      await served.close();
    }
  },
};

async function microsecondsOfCall(client: Redis, round: number): Promise<number> {
  const start = process.cpuUsage();
  for (let call = 1; call <= CALLS; call++) {
    const [count] = (await client.eval(SCRIPT, 1, `rate:${round}`, 1, 600_000)) as [number];
    if (count !== call) throw new Error(`Call ${call} has counted ${count}.`);
  }
  const { user, system } = process.cpuUsage(start);
  return (user + system) / CALLS;
}
