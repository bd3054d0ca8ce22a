// Small programs, each with a bug that `isBroken` enables. `needs` is the minimum number of faults or reorderings that
// expose the bug. Each broken/fixed pair has a `program` for its processes, an optional `setup`, and a `check` of the
// final state after the faults.
const { once } = require("node:events");
const { setTimeout: sleep } = require("node:timers/promises");

const addJob = (redis) => redis.rpush("jobs", "a");
const isDone = async (redis) => (await redis.sunion("done", "dead")).includes("a");
const noteExpires = async (redis) => (await redis.ttl("note")) !== -1;

async function writeNote(redis, isBroken) {
  if (!isBroken) return redis.set("note", 1, "EX", 3_600);
  if (await redis.set("note", 1, "NX")) await redis.expire("note", 3_600);
}

/** Waits for the reply, and returns whether it missed the deadline. */
async function isSlow(reply) {
  const startMs = performance.now();
  await reply;
  return performance.now() - startMs > 200;
}

/** A job that has crashed its worker too often is dead-lettered. The broken version drops it. */
const deadLetter = (needs) => ({
  needs,
  setup: addJob,
  check: isDone,
  async program({ redis, isBroken }) {
    const job = await redis.lindex("jobs", 0);
    if (!job) return;
    if ((await redis.incr("tries")) <= needs) await redis.sadd("done", job);
    else if (!isBroken) await redis.sadd("dead", job);
    await redis.lrem("jobs", 1, job);
  },
});

/** The broken version acknowledges the job even if its last attempt failed. */
const retries = (needs) => ({
  needs,
  setup: addJob,
  check: isDone,
  client: { maxRetriesPerRequest: 0 },
  async program({ redis, isBroken }) {
    const job = await redis.lindex("jobs", 0);
    if (!job) return;
    for (let failures = 0; failures < needs || !isBroken;) {
      const error = await redis.sadd("done", job).then(
        () => undefined,
        (reason) => reason,
      );
      if (!error) break;
      // An error reply does not count as an attempt. Otherwise a single OOM period would use up all attempts.
      if (error.name === "ReplyError") await sleep(100);
      else failures += 1;
      while (redis.status !== "ready") await once(redis, "ready").catch(() => {});
    }
    await redis.lrem("jobs", 1, job);
  },
});

/**
 * Each process writes a copy. The broken version marks its copy as written too early, so data is lost only if all
 * processes fail.
 */
const copies = (needs) => ({
  needs,
  count: needs,
  check: async (redis) => (await redis.scard("copies")) > 0,
  async program({ redis, isBroken, index }) {
    await sleep(index * 700);
    if (isBroken && !(await redis.set(`made:${index}`, 1, "NX"))) return;
    await redis.sadd("copies", index);
  },
});

/**
 * Each process sends one event. The broken reader makes one pass too few, so it loses an event if they arrive in
 * reverse order.
 */
const reversedEvents = (needs) => ({
  needs,
  count: needs + 2,
  // Reconnecting is disabled, because it would let a single outage reorder all events.
  client: { retryStrategy: null },
  check: async (redis) => Number(await redis.get("applied")) === needs + 1,
  async program({ redis, isBroken, index }) {
    if (index <= needs) {
      await sleep(100 + index * 10);
      return redis.rpush("events", index);
    }
    let events = [];
    while (events.length <= needs) {
      await sleep(2_000);
      events = [...new Set(await redis.lrange("events", 0, -1))].map(Number);
    }
    let next = 0;
    for (let pass = 0; pass < (isBroken ? needs : needs + 1); pass++)
      for (const event of events) if (event === next) next += 1;
    await redis.set("applied", next);
  },
});

/** Each crash triggers the next level of repair, which has its own commands. Only the deepest level has the bug. */
const repairs = (needs) => ({
  needs,
  check: noteExpires,
  async program({ redis, isBroken }) {
    const steps = ["work", "repair", "rebuild", "restore"].slice(0, needs);
    const open = await redis.smembers("open");
    const step = steps.find((one) => !open.includes(one));
    if (!step) return;
    await redis.sadd("open", step);
    if (step === steps.at(-1)) await writeNote(redis, isBroken);
    else await redis.set(`result-of-${step}`, 1);
    await redis.del("open");
  },
});

/** Consecutive slow replies open a circuit breaker, which then writes a note. */
const breaker = (needs) => ({
  needs,
  check: noteExpires,
  async program({ redis, isBroken }) {
    let slowInARow = 0;
    for (let call = 0; call < 4 && slowInARow < needs - 1; call++)
      slowInARow = (await isSlow(redis.get("price"))) ? slowInARow + 1 : 0;
    if (slowInARow === needs - 1) await writeNote(redis, isBroken);
  },
});

/** Wraps a pair so that only one process start in ten takes the buggy code path. */
const sampled = (pair) => ({
  ...pair,
  async program(context) {
    await context.redis.get("settings");
    await pair.program({ ...context, isBroken: context.isBroken && Math.random() < 0.1 });
  },
});

const counterWithoutTtl = {
  needs: 1,
  check: noteExpires,
  program: ({ redis, isBroken }) => writeNote(redis, isBroken),
};

module.exports = {
  "counter-without-ttl": counterWithoutTtl,
  "pop-then-work": {
    needs: 1,
    setup: addJob,
    check: isDone,
    async program({ redis, isBroken }) {
      const job = await (isBroken ? redis.lpop("jobs") : redis.lindex("jobs", 0));
      if (job) await redis.multi().sadd("done", job).lrem("jobs", 1, job).exec();
    },
  },
  "increment-sent-again": {
    needs: 1,
    check: async (redis) => Number(await redis.hget("credits", "order-1")) <= 5,
    program: ({ redis, isBroken }) => redis[isBroken ? "hincrby" : "hset"]("credits", "order-1", 5),
  },
  "blind-release": {
    needs: 1,
    count: 2,
    check: async (redis) => !(await redis.exists("stolen")),
    async program({ redis, isBroken, index }) {
      while (!(await redis.set("lock", index, "PX", 500, "NX"))) await sleep(50);
      await sleep(200);
      const release = `local holder = redis.call("GET", KEYS[1])
        if holder == ARGV[1] or (holder and ARGV[2] == "true") then redis.call("DEL", KEYS[1]) return holder end`;
      const released = await redis.eval(release, 1, "lock", index, isBroken);
      if (released && Number(released) !== index) await redis.set("stolen", 1);
    },
  },
  "stale-fill": {
    needs: 1,
    count: 2,
    setup: (redis) => redis.set("row", "old"),
    check: async (redis) => (await redis.get("cache")) !== "old",
    async program({ redis, isBroken, index }) {
      await sleep(index * 100);
      if (index === 1) await redis.multi().set("row", "new").del("cache").exec();
      else if (isBroken) await redis.set("cache", await redis.get("row"));
      else await redis.eval('redis.call("SET", KEYS[2], redis.call("GET", KEYS[1]))', 2, "row", "cache");
    },
  },
  "sampled-counter": sampled(counterWithoutTtl),
  "recovery-pops": {
    needs: 2,
    setup: addJob,
    check: isDone,
    async program({ redis, isBroken }) {
      while (await redis.exists("jobs", "active")) {
        const job = await redis.lmove("jobs", "active", "LEFT", "RIGHT");
        if (job) await redis.multi().sadd("done", job).lrem("active", 0, job).exec();
        else if (isBroken) await redis.rpush("jobs", (await redis.lpop("active")) ?? "none");
        else await redis.lmove("active", "jobs", "LEFT", "RIGHT");
      }
    },
  },
  "dead-letter-2": deadLetter(2),
  "retries-2": retries(2),
  "copies-2": copies(2),
  "reversed-events-2": reversedEvents(2),
  "repairs-2": repairs(2),
  "breaker-2": breaker(2),
  "sampled-repairs-2": sampled(repairs(2)),
  "dead-letter-3": deadLetter(3),
  "retries-3": retries(3),
  "copies-3": copies(3),
  "reversed-events-3": reversedEvents(3),
  "repairs-3": repairs(3),
  "breaker-3": breaker(3),
  "dead-letter-4": deadLetter(4),
  "retries-4": retries(4),
  "copies-4": copies(4),
  "repairs-4": repairs(4),
};
