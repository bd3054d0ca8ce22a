import { afterEach, expect, test } from "vitest";
import { redactSecrets } from "../../harness/core/secrets.ts";
import { clearObservedSecrets, keepTypedDataVisible, registerDataSecrets } from "../../harness/core/seen-secrets.ts";

afterEach(clearObservedSecrets);

function show(value) {
  registerDataSecrets([{ note: value }]);
  return redactSecrets(value);
}

test.each([
  ["paid by 4111 1111 1111 1111.", "paid by ***1111."],
  ["378282246310005", "***0005"],
  ["to GB82 WEST 1234 5698 7654 32", "to ***5432"],
  ["DE89370400440532013000", "***3000"],
])("%s is masked in stored data", (value, shown) => {
  expect(show(value)).toBe(shown);
});

test("two masked email addresses stay different", () => {
  const shown = ["anna.berg@made-up-shop.de", "anna.borg@made-up-shop.de"].map(show);
  for (const text of shown) expect(text).toMatch(/^a\*\*\*\w{4}@\*\*\*$/);
  expect(shown[0]).not.toBe(shown[1]);
});

test.each([
  "ann@example.com",
  "ann@shop.test",
  "4111111111111112",
  "1799420510000000",
  "DE89370400440532013001",
  "bullmq@6.9.14",
  "https://deploy@made-up-shop.de/repo",
])("%s stays visible", (value) => {
  expect(show(value)).toBe(value);
});

test("an address from the user's own options stays visible, so that the rerun command works", () => {
  keepTypedDataVisible('--data {"to":"typed@made-up-shop.de"}');
  expect(show("typed@made-up-shop.de")).toBe("typed@made-up-shop.de");
});
