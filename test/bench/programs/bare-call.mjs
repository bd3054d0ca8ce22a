// Calls a lock's module as `--rate max --call` does, without Holdfast: IN_FLIGHT concurrent cycles, with the socket
// writes of each event loop turn combined. Prints the cycles per second. Arguments:
// PORT IN_FLIGHT SECONDS WARM_UP_SECONDS.
import { Socket } from "node:net";

const [port, inFlight, seconds, warmUpSeconds] = process.argv.slice(2).map(Number);
process.env.REDIS_URL = `redis://127.0.0.1:${port}`;

const { write } = Socket.prototype;
Socket.prototype.write = function (...args) {
  if (!this.writableCorked) {
    this.cork();
    process.nextTick(() => this.uncork());
  }
  return write.apply(this, args);
};
const { acquire, release } = await import("./set-nx-as-written.mjs");

/** As long as the prefix of a run, because Node and Redis need more time for a longer key. */
const KEY_PREFIX = "holdfast:lock-20270101T000000Z-000000:";

let cycles = 0;
const startMs = performance.now() + warmUpSeconds * 1000;
const endMs = startMs + seconds * 1000;
await Promise.all(Array.from({ length: inFlight }, (_, lane) => runLane(lane)));
process.stdout.write(`${(cycles * 1000) / (performance.now() - startMs)}\n`, () => process.exit());

async function runLane(lane) {
  for (let cycle = 0; performance.now() < endMs; cycle += 1) {
    const name = `${KEY_PREFIX}${process.pid}-${lane}-${cycle}`;
    await release(name, await acquire(name, 15_000));
    if (performance.now() >= startMs) cycles += 1;
  }
}
