// @module-tag long
// @module-tag build

import { resolve } from "node:path";
import { expect, test } from "vitest";
import { folderForTest, startHarness } from "../support/run-harness.ts";

test.each([
  ["ttlMs: 30000", [], []],
  ["ttlMs: 6000000", [], []],
  ["ttlMs: 30000, renews: true", ["--renews"], []],
  ["ttlMs: 300000, renews: true", ["--renews"], []],
  ["ttlMs: 30000", ["--renews"], ["mutual exclusion", "renewal"]],
  ["ttlMs, tries: 10", [], []],
  ["ttlMs, tries: 150, forgets: true", [], ["release"]],
])(
  "a blocking lock with the options { %s } and the flags %j violates exactly the properties %j",
  async (options, flags, violated) => {
    const lock = [
      "--lock",
      resolve("test/fixtures/locks/waiting.mjs"),
      "--call",
      `withLock(name, work, { ${options} })`,
    ];
    const { stdout } = await startHarness(
      ["explore", ...lock, ...flags, "--seed", "1", "--time", "1ms", "--json"],
      folderForTest(),
    );
    const others = JSON.parse(stdout).properties.filter(({ state }) => state !== "held");
    expect(others).toMatchObject(violated.map((name) => ({ name, state: "violated" })));
  },
);

test("a requeued job is not reported as lost while all workers wait for a lock with a long TTL", async () => {
  const lock = [
    "--lock",
    resolve("test/fixtures/locks/waiting.mjs"),
    "--call",
    "withLock(name, work, { ttlMs: 30000 })",
  ];
  const { stdout, exitCode } = await startHarness(
    ["explore", ...lock, "--seed", "1", "--schedules", "400"],
    folderForTest(),
  );
  expect(exitCode, stdout).toBe(0);
});

test.each([5_000, 50_000, 500_000])(
  "harness explore finds a lock that falls back to an unchecked DEL after a failed release (TTL %i ms)",
  async (ttlMs) => {
    const call = `withLock(name, work, { ttlMs: ${ttlMs}, tries: 0, forces: true })`;
    const { stdout } = await startHarness(
      [
        "explore",
        "--lock",
        resolve("test/fixtures/locks/waiting.mjs"),
        "--call",
        call,
        "--seed",
        "1",
        "--schedules",
        "1",
        "--json",
      ],
      folderForTest(),
    );
    expect(JSON.parse(stdout).properties).toContainEqual(
      expect.objectContaining({ name: "ownership", state: "violated" }),
    );
  },
);

test.each([5_000, 50_000])(
  "a worker pause longer than a renewing lock's %i ms TTL is reported as 'not guaranteed', not as a failure",
  async (ttlMs) => {
    const call = `withLock(name, work, { ttlMs: ${ttlMs}, renews: true })`;
    const lock = ["--lock", resolve("test/fixtures/locks/waiting.mjs"), "--call", call];
    const { stdout, exitCode } = await startHarness(
      ["explore", ...lock, "--seed", "1", "--time", "1ms"],
      folderForTest(),
    );
    expect(stdout).toContain("Not guaranteed: mutual exclusion if a job or a pause outlasts the TTL.");
    expect(exitCode).toBe(0);
  },
);
