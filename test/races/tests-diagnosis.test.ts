import { expect, test } from "vitest";
import { readIdempotencyKey } from "../../harness/core/idempotency.ts";
import {
  explainNoUsableRequests,
  parseFailedTestCount,
  TestSqlTracker,
} from "../../harness/races/recorded/diagnosis.ts";

function explain({ notes, sent = [], statuses = [], hasFailed = false, requests = statuses.length }) {
  const statements = new TestSqlTracker();
  sent.forEach(statements.follow());
  return explainNoUsableRequests({
    notes: { forwarded: [], mock: [], refused: [], ...notes },
    statements,
    followed: [],
    statuses: new Set(statuses),
    requests,
    hasFailed,
  });
}

test.each([
  [{}, /^They passed, but no supported test client/],
  [{ hasFailed: true }, /^The tests' output may say why/],
  [{ sent: ["BEGIN", "INSERT INTO users VALUES (1)", "ROLLBACK"] }, /^The tests roll their transactions back/],
  [{ sent: ["DELETE FROM users", "COMMIT", "SELECT 1", "ROLLBACK"] }, /no supported test client/],
  [{ sent: ["DELETE FROM users", "ROLLBACK TO SAVEPOINT a"] }, /no supported test client/],
  [{ notes: { refused: ["localhost:3000"] } }, /localhost:3000.*NAME={baseUrl}/],
  [{ notes: { mock: ["api.test.js"] } }, /api.test.js was assumed to be a mock/],
  [{ statuses: [404] }, /found no path prefix that works/],
  [{ statuses: [404, 401], sent: ['CREATE DATABASE "shop_test"'] }, /^The tests created the database shop_test/],
  [{ statuses: [200] }, /^Choose tests that change data/],
])("if the user's tests yield no requests to test for races, the message explains why (%j)", (facts, reason) => {
  expect(explain(facts)).toMatch(reason);
});

test.each([
  ["Tests:       2 failed, 7 passed, 9 total", "2 tests"],
  ["      Tests  \u001b[31m1 failed\u001b[39m | 3 passed (4)", "1 test"],
  ["  3 failing", "3 tests"],
  ["# fail 4", "4 tests"],
  ["===== 5 failed, 1 passed in 0.31s =====", "5 tests"],
  ["login failed", undefined],
])("the number of failed tests is parsed from the test runner's output line %j", (line, counted) => {
  expect(parseFailedTestCount(line)).toBe(counted);
});

test("paypal-request-id is recognised as an idempotency key, but the tracing header x-request-id is not", () => {
  expect([{ "paypal-request-id": "a" }, { "x-request-id": "b" }].map(readIdempotencyKey)).toEqual(["a", undefined]);
});
