// Puts a job back into its Redis keys, and keeps what other jobs have added to them since, such as a follow-up job in
// the same queue.
import type { Redis } from "ioredis";
import type { KeyCopy } from "../../redis/key-copies.ts";

/**
 * ARGV has four values for each key: its database, name, TTL and dump, from when the job was added.
 *
 * - A list, set or sorted set gets the missing entries back.
 * - A counter of ids is never lowered, or the next job would overwrite another.
 * - A hash whose fields are the queue's entries holds all jobs, and keeps the others. Any other hash is the job's own.
 * - A stream is restored, so that the job keeps its message id. The later entries that no group has read are then added
 * again.
 */
const REQUEUE_LUA = `local COPY = "holdfast:requeue"
local function field(list, name) for at = 1, #list, 2 do if list[at] == name then return list[at + 1] end end end
local function load(at) redis.call("SELECT", ARGV[at]); redis.call("RESTORE", COPY, 0, ARGV[at + 3], "REPLACE") end

local entries = {}
for at = 1, #ARGV, 4 do
  load(at)
  if redis.call("TYPE", COPY).ok == "list" then
    for _, entry in ipairs(redis.call("LRANGE", COPY, 0, -1)) do entries[entry] = true end
  end
  redis.call("DEL", COPY)
end

local merge = {}
function merge.list(key)
  local present = {}
  for _, entry in ipairs(redis.call("LRANGE", key, 0, -1)) do present[entry] = true end
  for _, entry in ipairs(redis.call("LRANGE", COPY, 0, -1)) do
    if not present[entry] then redis.call("RPUSH", key, entry) end
  end
  return true
end
function merge.set(key) return redis.call("SUNIONSTORE", key, key, COPY) end
function merge.zset(key) return redis.call("ZUNIONSTORE", key, 2, key, COPY, "AGGREGATE", "MIN") end
function merge.string(key)
  local now, earlier = tonumber(redis.call("GET", key)), tonumber(redis.call("GET", COPY))
  return now and earlier and now > earlier
end
function merge.hash(key)
  local fields = redis.call("HGETALL", COPY)
  if not entries[fields[1]] then return false end
  return redis.call("HSET", key, unpack(fields))
end
function merge.stream(key)
  local groups = redis.call("XINFO", "GROUPS", key)
  if #groups == 0 then return false end
  for _, entry in ipairs(redis.call("XRANGE", key, "(" .. field(groups[1], "last-delivered-id"), "+")) do
    redis.pcall("XADD", COPY, entry[1], unpack(entry[2]))
  end
  return false
end

for at = 1, #ARGV, 4 do
  load(at)
  local key, kind = ARGV[at + 1], redis.call("TYPE", COPY).ok
  if not (merge[kind] and redis.call("TYPE", key).ok == kind and merge[kind](key)) then
    redis.call("RESTORE", key, ARGV[at + 2], redis.call("DUMP", COPY), "REPLACE")
  end
  redis.call("DEL", COPY)
end`;

export async function requeueKeys(redis: Redis, keys: readonly KeyCopy[]): Promise<void> {
  const values = keys.flatMap(({ db, key, ttlMs, dump }) => [db, key, Math.max(0, ttlMs), dump]);
  await redis.call("EVAL", REQUEUE_LUA, 0, ...values);
}
