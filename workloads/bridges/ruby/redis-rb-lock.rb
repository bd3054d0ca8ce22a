require "redis"
require "securerandom"

CLIENT = Redis.new(url: ENV.fetch("REDIS_URL"))
DELETE_IF_MINE = 'if redis.call("GET", KEYS[1]) == ARGV[1] then return redis.call("DEL", KEYS[1]) end'

def with_lock(name, ttl_ms)
  token = SecureRandom.hex
  return unless CLIENT.set(name, token, nx: true, px: ttl_ms)

  begin
    yield
  ensure
    CLIENT.eval(DELETE_IF_MINE, keys: [name], argv: [token])
  end
end
