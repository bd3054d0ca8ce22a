const Redis = require("ioredis");
const RedisStore = require("rate-limit-redis");

const redis = new Redis(process.env.REDIS_URL).on("error", () => {});
const store = new RedisStore({ sendCommand: (...words) => redis.call(...words) });
store.init({ windowMs: 60_000 });
setInterval(() => store.increment("ada").then(process.send, () => {}), 5_000);
