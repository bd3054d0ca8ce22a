// Preloaded into a worker: counts its starts, and makes each take longer if START_MS is set.
import { appendFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";

appendFileSync(process.env.STARTS_FILE, ".");
await sleep(Number(process.env.START_MS ?? 0));
