// A pg-boss worker that polls five queues at the default interval. With an argument, it adds the job of that id
// instead.
import { createRequire } from "node:module";

const { PgBoss } = createRequire(new URL("../../tools/", import.meta.url))("pg-boss");
const QUEUES = ["receipts", "invoices", "exports", "webhooks", "reminders"];
const [id] = process.argv.slice(2);
const boss = new PgBoss(process.env.DATABASE_URL).on("error", console.error);
await boss.start();

if (id) {
  await boss.send("receipts", { id }, { retryLimit: 5, retryDelay: 1 });
  process.exit();
}

async function send([{ name, data }]) {
  const request = { method: "POST", body: name, headers: { "Idempotency-Key": `${name}-${data.id}` } };
  const response = await fetch("https://api.resend.com/emails", request);
  if (!response.ok) throw new Error(`Resend answered ${response.status}`);
}

for (const queue of QUEUES) await boss.createQueue(queue);
for (const queue of QUEUES) await boss.work(queue, send);
boss.once("stopped", () => process.exit());
process.once("SIGTERM", () => boss.stop());
