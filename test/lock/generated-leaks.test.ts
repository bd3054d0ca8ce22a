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

const IN_THE_FIXTURE = expect.stringMatching(/leaks\.mjs:\d+$/);

test.each([
  ["subscriptions,kind=wait", { what: "subscriptions", kind: "wait", command: "SUBSCRIBE freed:*" }],
  ["connections,kind=error", { what: "connections", kind: "error", place: IN_THE_FIXTURE }],
  ["timers,kind=reconnect", { what: "timers", kind: "reconnect", place: IN_THE_FIXTURE }],
  ["scripts", { what: "scripts", command: "EVAL" }],
  ["renewed-log", { what: "members", kind: "success", command: "RPUSH log" }],
  ["history", { what: "members", kind: "same name", command: "RPUSH past:*" }],
  ["heap", { what: "heap", place: IN_THE_FIXTURE, perCall: expect.toSatisfy((bytes) => bytes > 700 && bytes < 1_400) }],
  ["heap,kind=error", { what: "heap", kind: "error" }],
  ["names", { what: "heap", place: IN_THE_FIXTURE }],
  ["reactions", { what: "heap", place: IN_THE_FIXTURE }],
])("resource=%s is a leak", async (resource, leak) => {
  expect((await leaksOf(`resource=${resource}`)).found).toMatchObject([leak]);
});

test.each([
  ["ioredis-lock", [{ what: "heap", kind: "error" }]],
  ["redlock-5-using", []],
])("the leaks of %s are those that docs/defects.md lists", async (name, found) => {
  expect((await measureLock(name, { testsLeaks: true })).leaks.found).toMatchObject(found);
});

test("a call that reads all keys is named", async () => {
  expect(await leaksOf("keeps=scan")).toMatchObject({ found: [], scan: { command: "KEYS" } });
});

test.each([
  ["counted-interval", []],
  ["renewed-window", []],
  ["renewed-window,kind=wait", []],
  ["daily-log", []],
  ["map-of-an-hour", []],
  ["signals", []],
  ["pool", []],
  ["pool,every=100", []],
  ["cache", []],
  ["trimmed-log", []],
  ["log-of-a-day", []],
  ["markers", [{ pattern: "done:*", perCall: 1, ttlMs: expect.closeTo(7 * 86_400_000, -4) }]],
  ["counter", [{ pattern: "fence:*", perCall: 1 }]],
  ["markers-via-a-map", [{ pattern: "done:*" }]],
  ["counter-via-a-map", [{ pattern: "fence:*" }]],
  ["counter-in-a-hash", [{ pattern: "state:*" }]],
  ["timeout", []],
  ["poller", []],
  ["own-emitter", []],
  ["own-signal", []],
])("keeps=%s is no leak", async (keeps, kept) => {
  const { doubt, exhaustion, ...leaks } = await leaksOf(`keeps=${keeps}`);
  expect([leaks, doubt ?? exhaustion]).toMatchObject([{ found: [], gaps: [], kept }, undefined]);
});
