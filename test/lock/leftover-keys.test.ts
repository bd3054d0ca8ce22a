// @module-tag long
// @module-tag build

import { resolve } from "node:path";
import { expect, test } from "vitest";
import { folderForTest, startHarness } from "../support/run-harness.ts";

async function search(call) {
  const lock = ["--lock", resolve("test/fixtures/locks/leaves-behind.mjs"), "--call", call];
  const { stdout, stderr } = await startHarness(
    ["explore", ...lock, "--seed", "1", "--time", "1ms", "--json"],
    folderForTest(),
  );
  const { findings, defects, ...result } = JSON.parse(stdout || expect.fail(stderr));
  const failures = defects
    .filter(({ inherent }) => !inherent)
    .map(({ steps, findings: [first] }) => ({
      steps,
      cause: findings[first].diagnosis?.cause ?? findings[first].message,
    }));
  return { ...result, findings, failures };
}

test("a leftover wait-list entry without a TTL is diagnosed as blocking the lock, with the line that wrote it", async () => {
  const { failures } = await search("inLine(redis, name, ttlMs, work)");
  expect(failures).toMatchObject([
    { cause: expect.stringMatching(/RPUSH at \S*leaves-behind.mjs:\d+ .* has no TTL.* removed it/) },
  ]);
});

test("harness explore explains a lock that stays broken in one process by showing that a worker restart fixes it", async () => {
  const { failures } = await search("chained(redis, name, ttlMs, work)");
  expect(failures).toMatchObject([{ cause: expect.stringContaining("restarted the worker") }]);
});

test.each([1_500, 150_000])(
  "a lock that acquires its key but throws at its %d ms deadline fails without an injected fault",
  async (waitMs) => {
    const { failures } = await search(`untilDeadline(redis, name, work, ${waitMs}, false)`);
    expect(failures).toEqual([{ steps: [], cause: expect.stringContaining("threw after Redis had written its key") }]);
  },
);

test.each([
  [500, false, [180_000]],
  [50_000, false, [180_000]],
  [5_000, true, []],
])(
  "a lock whose acquire times out passes, with a warning if its key stays (timeout %d ms, releases: %s, blocks for %j ms)",
  async (timeoutMs, isFixed, blockedMs) => {
    const { failures, suspicions } = await search(
      `client = connect(${timeoutMs}); withTimeout(client, name, work, ${isFixed})`,
    );
    expect([failures, suspicions.map((one) => one.blockedMs)]).toEqual([[], blockedMs]);
  },
);

test.each([20, 2_000])(
  "harness explore fails a lock that throws even though its last retry acquired the key (retry delay about %d ms)",
  async (pauseMs) => {
    const { failures } = await search(`withTries(redis, name, ttlMs, work, ${pauseMs})`);
    expect(failures[0]?.cause).toContain("threw after Redis had written its key");
  },
);

test.each(["ttlMs", "30000"])(
  "a lock that stays marked as held in memory after a failed release fails (TTL %s)",
  async (ttl) => {
    const { failures } = await search(`remembering(redis, name, ${ttl}, work, false)`);
    expect(failures[0]?.cause).toContain("restarted the worker");
  },
);

test("a lock wrapper that retries its job after releasing the lock fails without an injected fault", async () => {
  const { failures } = await search("retryingLater(redis, name, ttlMs, work, false)");
  expect(failures).toMatchObject([{ cause: expect.stringContaining("during the retry") }]);
});

test("a lock that repeats a successful job after a failed release fails", async () => {
  const { status, findings } = await search("fallingBack(redis, name, ttlMs, work)");
  expect([status, findings[0].class]).toEqual(["failed", "job called twice"]);
});

test.each([
  "remembering(redis, name, 30000, work, true)",
  "retryingLater(redis, name, ttlMs, work, true)",
  "untilDeadline(redis, name, work, 15000, true)",
  "retrying(redis, name, ttlMs, work, 500)",
  "retrying(redis, name, ttlMs, work, 50000)",
])("harness explore passes the correct lock %s", async (call) => {
  expect(await search(call)).toMatchObject({ status: "passed", failures: [] });
});
