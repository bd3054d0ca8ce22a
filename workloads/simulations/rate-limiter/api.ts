import { createServer } from "node:http";
import { Redis } from "ioredis";

const LIMIT = 3;
const WINDOW_MS = 20_000;
const redis = new Redis(process.env.REDIS_URL!).on("error", () => {});

/** The broken version: concurrent requests can read the same count between this GET and SET. */
async function countInTwoSteps(key: string): Promise<number> {
  const count = Number(await redis.get(key)) + 1;
  if (count <= LIMIT) await redis.set(key, count, "PX", WINDOW_MS);
  return count;
}

const COUNT = `-- count a request
local count = redis.call("INCR", KEYS[1])
if count == 1 then redis.call("PEXPIRE", KEYS[1], ARGV[1]) end
return count`;

const countAtomically = async (key: string) => Number(await redis.eval(COUNT, 1, key, WINDOW_MS));
const count = process.env.VERSION === "broken" ? countInTwoSteps : countAtomically;

createServer(async (request, response) => {
  try {
    response.statusCode = (await count(`rate:${request.headers["x-user"]}`)) <= LIMIT ? 200 : 429;
  } catch {
    response.statusCode = 503;
  }
  response.end();
}).listen(process.env.PORT);
