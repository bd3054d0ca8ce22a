import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { quoteSource } from "../../../../harness/traffic/places/quote-source.ts";

test.for([
  ['spawn("./a.mjs", { env: { MODE: "fast", STRIPE_KEY: "abc" } });', 'MODE: "fast", STRIPE_KEY: "***" }'],
  ['const login = process.env.REDIS_PASSWORD ?? "abc";', '?? "***";'],
  ["const options = { password: env.PW || 'abc' };", "|| '***' }"],
  ['const apiKey: string = "abc";', '= "***";'],
  ['const key = "orders", lockKey = "lock:orders";', 'key = "orders", lockKey = "lock:orders";'],
])("when a report quotes the source line %s, secret redaction leaves %s", ([line, shown]) => {
  const cwd = mkdtempSync(join(tmpdir(), "holdfast-quote-"));
  onTestFinished(() => rmSync(cwd, { recursive: true }));
  writeFileSync(join(cwd, "a.ts"), line);
  expect(quoteSource([{ place: `${join(cwd, "a.ts")}:1` }], cwd)[0].lines[0]).toContain(shown);
});
