// redlock 5.0.0-beta.2 (installed under the alias redlock5): `using` signals a lost lock after it has released the
// lock. An extension that is in flight when the routine ends sets the timer for the next extension, and that timer is
// never cleared.
import { Redis } from "ioredis";
import { default as Redlock } from "redlock5";

const redis = new Redis(Number(process.argv[2]));
let endRoutine;
const routine = new Promise((resolve) => {
  endRoutine = resolve;
});
let replies = 0;
for (const name of ["eval", "evalsha"]) {
  const run = redis[name].bind(redis);
  redis[name] = async (...call) => {
    const reply = await run(...call);
    replies += 1;
    // The second reply belongs to the extension. End the routine just before the library receives that reply.
    if (replies === 2) {
      endRoutine();
      await new Promise((resolve) => setTimeout(resolve, 20));
    }
    return reply;
  };
}
const redlock = new (Redlock.default ?? Redlock)([redis], { automaticExtensionThreshold: 1_000 });
let signal;
await redlock.using(["order-1"], 2_000, async (given) => {
  signal = given;
  await routine;
});
const seen = { atRelease: signal.aborted, onServer: await redis.get("order-1") };
if (!signal.aborted) await new Promise((resolve) => signal.addEventListener("abort", resolve));
console.log(JSON.stringify({ ...seen, afterwards: signal.error.message }));
redis.disconnect();
