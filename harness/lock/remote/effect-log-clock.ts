import { Redis } from "ioredis";
import type { LockNode } from "../../contracts/lock-adapter.ts";
import { fastestRoundTrip, type RoundTrip } from "../../statistics/clock-alignment.ts";

const EVERY_MS = 200;
/** Only the quickest of this many round trips counts: the others were delayed somewhere. */
const BURST = 5;

export interface RedisClockSampler {
  close(): void;
}

/**
 * Samples the clock of the Redis server that logs job side effects, which is the common time reference for all hosts.
 * Every 200 ms, it sends several TIME commands and reports the quickest round trip.
 * @param now this host's monotonic clock in ns, with any origin
 * @param baseSeconds the Unix time that is subtracted from the server's replies
 */
export function startRedisClockSampler(
  node: LockNode,
  { now, baseSeconds, onTrip }: { now(): number; baseSeconds: number; onTrip(trip: RoundTrip): void },
): RedisClockSampler {
  const client = new Redis({
    host: node.host,
    port: node.port,
    db: node.db,
    password: node.password,
    retryStrategy: (times) => Math.min(100, 10 * times),
    maxRetriesPerRequest: null,
  });
  client.on("error", () => {});
  let closed = false;
  const ask = async () => {
    const trips: RoundTrip[] = [];
    for (let count = 0; count < BURST && !closed; count++) {
      const sentNs = now();
      const [seconds, microseconds] = await client.time();
      const receivedNs = now();
      const serverNs = (Number(seconds) - baseSeconds) * 1e9 + Number(microseconds) * 1e3;
      trips.push({ sentNs, receivedNs, serverNs });
    }
    const best = fastestRoundTrip(trips);
    if (best && !closed) onTrip(best);
  };
  let timer: NodeJS.Timeout | undefined;
  const again = () => {
    if (closed) return;
    // Errors are ignored, because the next poll retries.
    ask()
      .catch(() => {})
      .finally(() => {
        timer = setTimeout(again, EVERY_MS);
      });
  };
  again();
  return {
    close() {
      closed = true;
      clearTimeout(timer);
      client.disconnect();
    },
  };
}

/** A monotonic clock that counts from now, ns. */
export function startMonotonicClock(): { zeroNs: bigint; now(): number } {
  const zeroNs = process.hrtime.bigint();
  return { zeroNs, now: () => Number(process.hrtime.bigint() - zeroNs) };
}
