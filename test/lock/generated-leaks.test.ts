// @module-tag long
// @module-tag build

import { expect, test } from "vitest";
import { lockFixture, measureLock } from "../support/long-use.ts";

const leaksOf = async (options) => (await measureLock(lockFixture("leaks.mjs", options), { testsLeaks: true })).leaks;

const LEAKS = ["keys", "timers", "listeners", "connections"].flatMap((resource) =>
  ["success", "refusal", "wait", "throw"].flatMap((kind) => [1, 10, 100].map((every) => [resource, kind, every])),
);

test.each(LEAKS)("%s that leak on the path %s once in %i calls are found", async (resource, kind, every) => {
  const { found } = await leaksOf(`resource=${resource},kind=${kind},every=${every}`);
  expect(found).toMatchObject([{ resource, kind }]);
  expect(found[0].perCall * every).toBeCloseTo(1, 1);
});

test.each([
  ["pool", []],
  ["pool,every=100", []],
  ["cache", []],
  ["trimmed-log", []],
  ["log-of-a-day", []],
  ["markers", [{ pattern: "done:*", perCall: 1, ttlMs: expect.closeTo(7 * 86_400_000, -4) }]],
  ["counter", [{ pattern: "fence:*", perCall: 1 }]],
  ["counter-in-a-hash", [{ pattern: "state:*" }]],
  ["timeout", []],
  ["poller", []],
  ["own-emitter", []],
])("keeps=%s is no leak", async (keeps, kept) => {
  const { doubt, ...leaks } = await leaksOf(`keeps=${keeps}`);
  expect([leaks, doubt]).toMatchObject([{ found: [], gaps: [], kept }, undefined]);
});
