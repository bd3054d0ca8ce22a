import { expect, test } from "vitest";
import { messageOf } from "../../harness/core/errors.ts";
import { parseRedisUrl } from "../../harness/core/redis-url.ts";
import { normalizeUrlPath, redactSecrets, registerSecret } from "../../harness/core/secrets.ts";

test.each([
  ["as it was given", (password: string) => password],
  ["percent-encoded", encodeURIComponent],
  [
    "percent-encoded in another way",
    (password: string) => encodeURIComponent(password).replace(/%../g, (code) => code.toLowerCase()),
  ],
  ["as JSON", (password: string) => JSON.stringify(password)],
  ["as JSON inside JSON", (password: string) => JSON.stringify(JSON.stringify(password).slice(1, -1))],
  ["in a query", (password: string) => String(new URLSearchParams({ p: password })).slice(2)],
  ["percent-encoded twice", (password: string) => encodeURIComponent(encodeURIComponent(password))],
])("a Redis URL's password is redacted from error messages %s", (_how, spelled) => {
  const password = 'p/a:s+s "w@rd" \\ ä^.*\n';
  parseRedisUrl(`redis://ann:${encodeURIComponent(password)}@127.0.0.1:6379`);
  const message = messageOf(new Error(`connecting to redis://ann:${spelled(password)}@127.0.0.1:6379 failed`));
  expect(message).toMatch(/^connecting to redis:\/\/ann:"?\*\*\*"?@127\.0\.0\.1:6379 failed$/);
});

test("a normalized URL path shows no part of a secret that spans several segments", () => {
  registerSecret("4711:onlyLetters", "BOT_TOKEN");
  expect(normalizeUrlPath("/bot4711:onlyLetters/chats/7/send")).toBe("/*:*/chats/*/send");
});

test("an absent or empty password is not registered as a secret", () => {
  registerSecret("");
  registerSecret(undefined);
  parseRedisUrl("redis://127.0.0.1:6379");
  expect(redactSecrets("redis://127.0.0.1:6379")).toBe("redis://127.0.0.1:6379");
});

test("a password that is an ordinary word is redacted only in credential positions", () => {
  registerSecret("redis");
  const ordinary = "AUTH failed in redis-pause: use --redis redis://host, or start redis";
  expect(redactSecrets(ordinary)).toBe(ordinary);
  expect(redactSecrets("redis://ann:redis@host")).toBe("redis://ann:***@host");
  expect(redactSecrets('{"password":"redis"}, wrong password redis')).toBe('{"password":"***"}, wrong password ***');
  expect(redactSecrets("{ name: 'auth', args: [ 'ann', 'redis' ] }")).toBe("{ name: 'auth', args: [ 'ann', '***' ] }");
});
