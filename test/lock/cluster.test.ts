// @module-tag long
// @module-tag build

import { expect, test } from "vitest";
import { ROUNDS_ONLY, runLock } from "../support/run-harness.ts";

const base = ["--topology", "cluster", "--rounds", "1", "--workers", "2", "--seed", "1"];

test("on Redis Cluster, a failover that loses an unreplicated lock is reported as a mutual exclusion violation", async () => {
  const longJobs = ["--job-time", "constant(8s)", "--ttl", "30s", "--visibility", "1s", "--concurrency", "64"];
  const { result } = await runLock([
    ...base,
    ...longJobs,
    "--duration",
    "4s",
    ROUNDS_ONLY,
    "--faults",
    "redis-failover(at=0.2s, lag=1.5s)",
  ]);
  expect(result.faults.flatMap(({ error }) => error ?? [])).toEqual([]);
  const overlaps = result.findings.filter(({ check, arm }) => check === "exclusion" && arm === "set-nx");
  expect(
    overlaps.map((finding) => finding.class),
    JSON.stringify([result.faults, result.warnings, result.properties]),
  ).toContain("broken assumption");
});

test("on Redis Cluster, a correct lock passes while nodes restart or are partitioned", async () => {
  const faults = "redis-restart(emptied=no, at=1s, target=node:2), partition(target=node:3, at=5s, for=1s)";
  const { result } = await runLock([
    ...base,
    "--lock",
    "set-nx-renewing",
    "--duration",
    "7s",
    ROUNDS_ONLY,
    "--faults",
    faults,
  ]);
  expect(result.faults.flatMap(({ error }) => error ?? [])).toEqual([]);
  expect(result.properties.filter(({ state }) => state === "violated")).toEqual([]);
  expect(result.properties).toContainEqual(expect.objectContaining({ name: "progress", state: "held" }));
});
