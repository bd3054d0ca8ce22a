// @module-tag long
// @module-tag build

import { resolve } from "node:path";
import { expect, test } from "vitest";
import { folderForTest, runLock, startHarness } from "../support/run-harness.ts";

const lockOf = (call) => [
  "--lock",
  resolve("test/fixtures/locks/from-applications.mjs"),
  "--seed",
  "1",
  "--call",
  call,
];

async function explore(call) {
  const { stdout, stderr, exitCode } = await startHarness(
    ["explore", ...lockOf(call), "--time", "1ms"],
    folderForTest(),
  );
  return { exitCode, text: (stdout || stderr).replace(/\s+/g, " ") };
}

test.each([
  [
    "renewing",
    /stopped renewing .* \S+from-applications.mjs:\d+.*EVAL gets an error → READONLY.*k1 expires.*Fix: Keep renewing after an error.*✗ renewal/,
  ],
  ["twoKeys", /NX → OK.*NX → nil.*deadlock.*blocked all workers for.*No fault is needed\. Fix: Take all keys/],
  [
    "timestamp",
    /GETSET \S+ \d+ → nil.*kept waiting.*The key stayed for.*No fault is needed\. Fix: Take the key in one step.*FAILED/,
  ],
  ["timesOut", /A self-renewing lock expired/],
  ["catching", /granted during the fault redis-kill.*Redis went down for 75 s/],
  [
    "counting",
    /After an error or a timeout, skip the job.*FAILED.*does not support PFADD.*trials on real processes instead/,
  ],
])("harness explore fails the buggy lock '%s' and explains the cause", async (name, finding) => {
  expect(await explore(`${name}(name, ttlMs, work, true)`)).toEqual({
    exitCode: 1,
    text: expect.stringMatching(finding),
  });
});

test("a lock that renews at half of its TTL is told so first, even if it also stops after an error", async () => {
  const { exitCode, text } = await explore("renewing(name, ttlMs, work, true, 2)");
  expect([exitCode, text]).toEqual([1, expect.stringMatching(/renews so rarely.*Fix: Renew after a third.*1 defect/)]);
});

test.each([
  ["renewing", /PASSED/],
  ["twoKeys", /PASSED/],
  ["timesOut", /the lock is not renewed.*PASSED/],
  ["needsRealClock", /the clock stands still.*PASSED.* trials on real processes/],
])("harness explore passes the correct lock '%s'", async (name, said) => {
  expect(await explore(`${name}(name, ttlMs, work)`)).toEqual({ exitCode: 0, text: expect.stringMatching(said) });
});

const SHORT_VIRTUAL_RUN = ["--virtual", "--duration", "5s", "--rounds", "1"];

test("harness lock passes a lock that polls until its key is free, even if its hard-coded TTL outlasts each fault test", async () => {
  const { result } = await runLock([...lockOf("polling(name, work)"), ...SHORT_VIRTUAL_RUN]);
  expect(result.status, result.statusReason).toBe("passed");
});

test("harness lock --virtual is UNKNOWN, not FAILED, for a lock that needs a real clock", async () => {
  const { result } = await runLock([...lockOf("needsRealClock(name, ttlMs, work)"), ...SHORT_VIRTUAL_RUN]);
  expect(result).toMatchObject({
    status: "unknown",
    findings: [],
    statusReason: expect.stringContaining("without --virtual"),
  });
});

test("harness explore finds a renewal that stops after one error, even with a hard-coded five-minute TTL", async () => {
  expect((await explore("renewing(name, 300_000, work, true)")).text).toMatch(/1\) The lock stopped renewing/);
});
