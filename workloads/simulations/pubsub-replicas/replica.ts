import { randomUUID } from "node:crypto";
import { Redis } from "ioredis";

// A grow-only counter with one slot per process. A restarted replica uses a new slot, because it has forgotten its
// earlier count.
const slots: Record<string, number> = {};
const own = randomUUID().slice(0, 4) + process.env.HOSTNAME;

const connect = () => new Redis(process.env.REDIS_URL!).on("error", () => {});
const [publisher, subscriber] = [connect(), connect()];
const publish = () => publisher.publish("likes", JSON.stringify(slots)).catch(() => {});

function merge(theirs: Record<string, number>): void {
  const newer = Object.entries(theirs).filter(([id, count]) => count > (slots[id] ?? 0));
  if (newer.length === 0) return;
  Object.assign(slots, Object.fromEntries(newer));
  process.send?.(Object.values(slots).reduce((sum, count) => sum + count));
}

subscriber.on("message", (_, text) => merge(JSON.parse(text)));
await subscriber.subscribe("likes");

process.on("message", () => {
  merge({ [own]: (slots[own] ?? 0) + 1 });
  publish();
});

// Pub/sub drops messages for disconnected subscribers, so each replica republishes its state periodically.
if (process.env.VERSION !== "broken") setInterval(publish, 2_000);
