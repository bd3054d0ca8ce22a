import { createServer } from "node:http";
import { Redis } from "ioredis";

const CLAIM_MS = 2_000;
const redis = new Redis(process.env.REDIS_URL!).on("error", () => {});

async function pay(key: string): Promise<number> {
  // Claim the idempotency key with a TTL. Without one, a server that dies would block the payment forever.
  const state = await redis.set(`payment:${key}`, "pending", "PX", CLAIM_MS, "NX", "GET");
  if (state !== null) return state === "paid" ? 200 : 409;
  // After the Redis claim expires, a retry may repeat a successful charge. Only the provider's idempotency key prevents
  // that.
  const headers: Record<string, string> = process.env.VERSION === "broken" ? {} : { "idempotency-key": key };
  const charge = await fetch("https://pay.example/charges", { method: "POST", headers });
  if (!charge.ok) return 502;
  await redis.set(`payment:${key}`, "paid", "EX", 86_400);
  return 200;
}

createServer(async (request, response) => {
  response.statusCode = await pay(String(request.headers["idempotency-key"])).catch(() => 503);
  response.end();
}).listen(process.env.PORT);
