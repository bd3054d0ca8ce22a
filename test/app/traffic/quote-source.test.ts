// biome-ignore-all lint/suspicious/noTemplateCurlyInString: the strings are source code
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { quoteSource } from "../../../harness/traffic/places/quote-source.ts";

function quote(line) {
  const cwd = mkdtempSync(join(tmpdir(), "holdfast-quote-"));
  onTestFinished(() => rmSync(cwd, { recursive: true }));
  writeFileSync(join(cwd, "a.ts"), line);
  return quoteSource([{ place: `${join(cwd, "a.ts")}:1` }], cwd)[0].lines[0];
}

test.for([
  ['spawn("./a.mjs", { env: { MODE: "fast", STRIPE_KEY: "abc" } });', 'MODE: "fast", STRIPE_KEY: "***" }'],
  ['const login = process.env.REDIS_PASSWORD ?? "abc";', '?? "***";'],
  ["const options = { password: env.PW || 'abc' };", "|| '***' }"],
  ['const apiKey: string = "abc";', '= "***";'],
  ['new Client("sk_test_FAKE3333ddddEEEE4444");', 'new Client("***");'],
  ['new Client("0a1b2c3d-0000-4000-8000-0a1b2c3d4e5f");', 'new Client("***");'],
  ['sign("qT7vXz/Lm2RkW9bYp/Hd4NcJ8sGfA1uEo+Zi6KwV");', 'sign("***");'],
  ['fetch("https://chat.example/services/T01/B02/FAKE9999jjjjKKKK0000llll")', 'chat.example/services/T01/B02/***"'],
  ['fetch("https://chat.example/bot123:QwXzRTpLkJHvbNMcdFGs/send")', 'bot123:***/send"'],
  ["// the old key was FAKE9999jjjjKKKK0000llll", "// the old key was ***"],
  ['headers = { "X-Api-Key": "abc" };', '"X-Api-Key": "***"'],
  ['headers["X-Api-Key"] = "abc";', '] = "***"'],
  ['headers.set("X-Api-Key", "abc");', '"X-Api-Key", "***"'],
  ["const apiKey = `abc${suffix}`;", "`***`"],
])("an excerpt redacts %s", ([line, shown]) => {
  expect(quote(line)).toContain(shown);
});

test.for([
  'const key = "orders", lockKey = "lock:orders";',
  'headers = { "Idempotency-Key": `receipt-${data.id}` };',
  'headers.set("Idempotency-Key", "receipt");',
  'const doneKey = `done:${id}`, markerKey = "sent-" + id, leaderKey = "leader:main";',
  "const token = `${host}:${++count}`, authorization = `Bearer ${token}`;",
  'job_key = f"order-{order_id}"',
  "await sha256ToBase64UrlString(createPaymentIntentV2, isIdInUseByMyJob, MAX_RETRIES_PER_JOB_ID);",
  'fetch("https://api.example/v1/payment_intents/2024-06-20T10-00-00", "/api/v2/organizations/subscriptions/renew");',
])("an excerpt keeps %s", (line) => {
  expect(quote(line)).toBe(line);
});
