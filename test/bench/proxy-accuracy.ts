import { once } from "node:events";
import { connect, type Socket } from "node:net";
import { reduceTimerSlack } from "../../harness/faults/proxy/connection/delay-line.ts";
import { type FaultProxy, startFaultProxy } from "../../harness/faults/proxy/fault-proxy.ts";
import { type Benchmark, type Figure, median } from "./figure.ts";
import { withRedis } from "./redis.ts";
import { sized } from "./size.ts";

const RUNS = sized(5, 1);
const WARM_UP_MS = sized(2_000, 50);
const MEASURED_MS = sized(4_000, 300);
const CONNECTIONS = 8;

/**
 * Measures the accuracy of the proxy's delays, both from its own records and from a client's round trips with and
 * without a delay.
 */
export const proxyAccuracy: Benchmark = {
  name: "proxy delays",
  method: `PING at random times over ${CONNECTIONS} connections, medians of ${RUNS} warm runs of ${MEASURED_MS / 1000} s. The error is the added round trip as the client sees it, minus the wanted delay`,
  async run() {
    reduceTimerSlack();
    return withRedis(async ({ port }, _redis, supervisor) => {
      const proxy = await startFaultProxy({ seed: 1, supervisor });
      try {
        const node = await proxy.addNode({ name: "node:1", upstream: { host: "127.0.0.1", port } });
        const figures: Figure[] = [];
        for (const perSecond of sized([120, 5_000], [1_000])) {
          const base = await repeated(() => load(node.port, perSecond));
          for (const delayMs of [0.5, 2]) figures.push(...(await measure(proxy, node.port, perSecond, delayMs, base)));
        }
        return figures;
      } finally {
        await proxy.close();
      }
    });
  },
};

interface RoundTrips {
  p50Ms: number;
  p99Ms: number;
}

async function measure(
  proxy: FaultProxy,
  port: number,
  perSecond: number,
  delayMs: number,
  base: RoundTrips,
): Promise<Figure[]> {
  const inside: { p50Ms: number; p99Ms: number; cpu: number }[] = [];
  await proxy.setFault("delay", { name: "latency", targets: [], parameters: { base: delayMs } });
  const outside = await repeated(async () => {
    const warm = setTimeout(() => void proxy.stats({ reset: true }), WARM_UP_MS);
    const before = await proxy.stats();
    const seen = await load(port, perSecond);
    clearTimeout(warm);
    const { delayErrors, cpuMs } = await proxy.stats();
    inside.push({ ...delayErrors, cpu: (cpuMs - before.cpuMs) / (WARM_UP_MS + MEASURED_MS) });
    return seen;
  });
  await proxy.clearFault("delay");
  const what = `${delayMs} ms at ${perSecond}/s`;
  const of = (pick: (run: (typeof inside)[number]) => number) => median(inside.map(pick));
  const cpu = `CPU ${(100 * of((run) => run.cpu)).toFixed(0)}%`;
  const figure = (name: string, value: number): Figure => ({
    name: `${name} of ${what}`,
    measured: `${value.toFixed(3)} ms`,
  });
  const own = (quantile: keyof RoundTrips) => of((run) => run[quantile]);
  const seen = (quantile: keyof RoundTrips) => outside[quantile] - base[quantile] - delayMs;
  return [
    { ...figure(`in the proxy (${cpu}), p50 error`, own("p50Ms")), detail: true },
    { ...figure("in the proxy, p99 error", own("p99Ms")), detail: true },
    { ...figure("p50 error", seen("p50Ms")), detail: delayMs > 1 },
    { ...figure("p99 error", seen("p99Ms")), detail: delayMs > 1 },
  ];
}

async function repeated(run: () => Promise<RoundTrips>): Promise<RoundTrips> {
  const runs = [];
  for (let index = 0; index < RUNS; index++) runs.push(await run());
  return { p50Ms: median(runs.map(({ p50Ms }) => p50Ms)), p99Ms: median(runs.map(({ p99Ms }) => p99Ms)) };
}

/** Sends PINGs at random times, round-robin over the connections, and returns the round-trip times. */
async function load(port: number, perSecond: number): Promise<RoundTrips> {
  const times: number[] = [];
  const start = performance.now();
  const lanes = await Promise.all(Array.from({ length: CONNECTIONS }, () => openLane(port, start + WARM_UP_MS, times)));
  const end = start + WARM_UP_MS + MEASURED_MS;
  let sent = 0;
  for (let next = performance.now(); next < end; next += -Math.log(1 - Math.random()) * (1000 / perSecond)) {
    while (performance.now() < next) await turn(next - performance.now());
    lanes[sent++ % CONNECTIONS]?.send();
  }
  await new Promise((resolve) => setTimeout(resolve, 100));
  for (const { socket } of lanes) socket.destroy();
  times.sort((a, b) => a - b);
  return { p50Ms: times[times.length >> 1] as number, p99Ms: times[Math.floor(times.length * 0.99)] as number };
}

const napCell = new Int32Array(new SharedArrayBuffer(4));

/**
 * Yields to the event loop once. It waits in the same way as the proxy, so that replies are noticed within about 30 µs.
 */
async function turn(leftMs: number): Promise<void> {
  if (leftMs > 3) await new Promise((resolve) => setTimeout(resolve, 1));
  else {
    if (leftMs > 0.06) Atomics.wait(napCell, 0, 0, 0.02);
    await new Promise((resolve) => setImmediate(resolve));
  }
}

async function openLane(port: number, fromMs: number, times: number[]): Promise<{ socket: Socket; send(): void }> {
  const socket = connect({ port, host: "127.0.0.1", noDelay: true });
  await once(socket, "connect");
  const sentAt: number[] = [];
  let bytes = 0;
  socket.on("data", (data: Buffer) => {
    const now = performance.now();
    bytes += data.length;
    for (; bytes >= 7; bytes -= 7) {
      const sent = sentAt.shift() as number;
      if (sent >= fromMs) times.push(now - sent);
    }
  });
  return {
    socket,
    send() {
      sentAt.push(performance.now());
      socket.write("PING\r\n");
    },
  };
}
