// Increments a counter once under a lease, and reports every symptom of a fault that it observes.
import { Redis } from "ioredis";

const LEASE_MS = 1_000;
const redis = new Redis(process.env.REDIS_URL).on("error", () => {});
redis.on("close", () => process.send("lost its connection"));

const hash = await redis.script("LOAD", "return 1");
await redis.set("lease", "held", "PX", LEASE_MS);
const began = { wallMs: Date.now(), steadyMs: performance.now() };
let ticks = 0;
const ticking = setInterval(() => ticks++, 100);

await redis.incr("count");

clearInterval(ticking);
const tookMs = performance.now() - began.steadyMs;
const stepMs = Date.now() - began.wallMs - tookMs;
if (tookMs > LEASE_MS) process.send(ticks > 5 ? "waited beyond its lease" : "stood still beyond its lease");
if (Math.abs(stepMs) > 0.64 * LEASE_MS) process.send(stepMs > 0 ? "clock went forward" : "clock went back");
await redis.evalsha(hash, 0).catch(() => process.send("script forgotten"));
await fetch("https://mail.example/send", { method: "POST" }).catch(() => process.send("request failed"));
