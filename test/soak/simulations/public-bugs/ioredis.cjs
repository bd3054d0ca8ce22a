const Redis = require("ioredis");

const redis = new Redis(process.env.REDIS_URL).on("error", () => {});
redis.defineCommand("count", { numberOfKeys: 1, lua: 'return redis.call("INCR", KEYS[1])' });
setInterval(async () => {
  const [[error, count]] = await redis.pipeline().count("hits").exec();
  if (!error) process.send(count);
}, 5_000);
