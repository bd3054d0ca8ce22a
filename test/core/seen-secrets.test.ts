import { afterEach, expect, test } from "vitest";
import {
  redactAndTruncate,
  redactSecrets,
  registerEnvSecrets,
  withSecretPlaceholders,
} from "../../harness/core/secrets.ts";
import {
  clearObservedSecrets,
  registerBodySecrets,
  registerDataSecrets,
  registerHeaderSecrets,
} from "../../harness/core/seen-secrets.ts";

afterEach(clearObservedSecrets);

test("HTTP cookies and credentials are redacted, but other headers and cookie attributes are not", () => {
  registerHeaderSecrets([
    ["authorization", "Bearer made-up-bearer"],
    ["x-api-key", "made-up-key"],
    ["cookie", "theme=midnight; fixed=made-up-fixed"],
    ["set-cookie", "sid=s%3Amade-up-session-id.signature; Path=/checkout/v2"],
    ["idempotency-key", "order-12345"],
  ]);
  const harmless = "midnight /checkout/v2 order-12345";
  expect(redactSecrets(`made-up-bearer made-up-key made-up-fixed sess:made-up-session-id ${harmless}`)).toBe(
    `*** *** *** sess:*** ${harmless}`,
  );
});

test("the start of a secret is redacted even if the text was truncated before the secret became known", () => {
  const shown = redactAndTruncate("made-up-session", 12);
  registerHeaderSecrets([["set-cookie", "id=made-up-session"]]);
  expect(redactSecrets(`VALUES (${shown}, made-up-seat)`)).toBe("VALUES (***…, made-up-seat)");
  expect(redactSecrets('"id=made-up-" + name')).toBe('"id=***" + name');
});

test("a secret JSON or form field is redacted even among thousands, and is not replaced by a variable in rerun commands", () => {
  registerBodySecrets({ users: [{ name: "ann-1234", password: 'made "up" 1' }] });
  for (let count = 0; count < 20_000; count++)
    registerBodySecrets(new URLSearchParams({ accessToken: `eyJhbGci${count}x` }));
  expect(redactSecrets('ann-1234 made \\"up\\" 1 made+%22up%22+1 eyJhbGci7x')).toBe("ann-1234 *** *** ***");
  expect(withSecretPlaceholders("eyJhbGci7x")).toBe("eyJhbGci7x");
});

test("the URL of a webhook is a secret if its path has a token", () => {
  const [secret, plain] = [
    "https://chat.example/T0/madeUpHook0123456789",
    "https://shop.example/payment-succeeded-event",
  ];
  registerEnvSecrets({ CHAT_WEBHOOK_URL: secret, OWN_WEBHOOK_URL: plain });
  expect(redactAndTruncate("/T0/madeUpHook0123456789", 12)).toBe("/T0/***");
  expect(withSecretPlaceholders([secret, plain])).toEqual(["{secret:CHAT_WEBHOOK_URL}", plain]);
});

test("a column with a secret's name is redacted, and the row's keys are not", () => {
  registerDataSecrets([
    { order_key: "order-1234-5678-9012", api_token: "made-up-token", meta: { password: "made-up-pw" } },
  ]);
  expect(redactSecrets("(order-1234-5678-9012, made-up-tok…, made-up-pw)")).toBe("(order-1234-5678-9012, ***…, ***)");
});
