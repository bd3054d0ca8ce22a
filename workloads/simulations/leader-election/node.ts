import { setTimeout as sleep } from "node:timers/promises";
import { Redis } from "ioredis";

const LEASE_MS = 1_000;
const redis = new Redis(process.env.REDIS_URL!).on("error", () => {});

const CAMPAIGN = `-- campaign
if redis.call("EXISTS", "leader") == 1 then return 0 end
local term = redis.call("INCR", "term")
redis.call("SET", "leader", term, "PX", ARGV[1])
return term`;

const RENEW = `-- renew
if redis.call("GET", "leader") ~= ARGV[1] then return 0 end
return redis.call("PEXPIRE", "leader", ARGV[2])`;

const APPEND = `-- append if leader
if redis.call("GET", "leader") ~= ARGV[1] then return 0 end
return redis.call("RPUSH", "log", ARGV[1])`;

/**
 * Appends to the shared log, and returns the entry's position, or 0 if this node is no longer the leader. The broken
 * version does not check, so its lease can expire between the renewal and the write.
 */
const append = async (term: number) =>
  process.env.VERSION === "broken" ? await redis.rpush("log", term) : Number(await redis.eval(APPEND, 0, term));

for (let term = 0; ; await sleep(400)) {
  try {
    if (term > 0 && (await redis.eval(RENEW, 0, term, LEASE_MS)) === 0) term = 0;
    term ||= Number(await redis.eval(CAMPAIGN, 0, LEASE_MS));
    const position = term > 0 ? await append(term) : 0;
    if (position > 0) process.send?.({ term, position });
  } catch (error) {
    console.error(String(error));
  }
}
