const { Redis } = require("ioredis");
const pairs = require("./pairs.cjs");

const [name, version] = process.argv.slice(2);
const { program, client } = pairs[name];
const redis = new Redis(process.env.REDIS_URL, { maxRetriesPerRequest: null, ...client }).on("error", () => {});
const index = Number(process.env.HOSTNAME.split("-").at(-1)) - 1;
program({ redis, isBroken: version === "broken", index }).then(() => redis.disconnect());
