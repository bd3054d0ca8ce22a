import { expect, test } from "vitest";
import { planMatrixCell } from "../../../harness/lock/matrix/cell-plan.ts";
import { minimalLockCapabilities } from "../../../harness/lock/matrix/cells.ts";
import { overrunRelease } from "../../../workloads/matrix-cases/leases.ts";
import { releaseRacesRenewal } from "../../../workloads/matrix-cases/renewals.ts";
import { killHolder } from "../../../workloads/matrix-cases/workers.ts";
import { cellOf, lockOf, workloads } from "../matrix/matrix-under-test.ts";

const withCapabilities = (over: Partial<typeof minimalLockCapabilities>) =>
  lockOf("a", { capabilities: { ...minimalLockCapabilities, ...over } });

test("for a lock that does not use Redis, the kill-holder scenario pauses worker 2 instead of adding network latency", () => {
  const { rounds } = planMatrixCell(cellOf(withCapabilities({ usesRedis: false }), killHolder), workloads);
  const { faults, arrivals } = rounds[0]!;
  const stop = faults.find(({ name }) => name === "worker-stop");
  expect(stop).toMatchObject({ targets: ["worker:2"], trigger: { kind: "at" } });
  const atMs = stop?.trigger.kind === "at" ? stop.trigger.atMs : Number.NaN;
  const firstMs = Math.min(...arrivals.map(({ atUs }) => atUs / 1_000));
  expect(firstMs).toBeGreaterThan(atMs);
  expect(firstMs).toBeLessThan(atMs + (stop?.forMs ?? 0));
  const onRedis = planMatrixCell(cellOf(lockOf("a"), killHolder), workloads);
  expect(onRedis.rounds[0]?.faults.map(({ name }) => name)).toEqual(["latency", "worker-kill"]);
});

test("the scenario of a release after expiry does not apply to locks that never expire", () => {
  expect(overrunRelease.notApplicable?.(withCapabilities({ lease: "never" }))).toMatch(/never expire/);
  expect(overrunRelease.notApplicable?.(withCapabilities({}))).toBeUndefined();
});

test("the release/renewal race scenario plans fewer acquisitions for multi-node locks, and requires 90% of them", () => {
  const planFor = (nodes: number) =>
    planMatrixCell(cellOf(withCapabilities({ nodes, renewal: "auto" }), releaseRacesRenewal), workloads);
  const [one, five] = [planFor(1), planFor(5)];
  const held = (count: number) => ({
    arm: "a",
    round: 1,
    events: Array.from({ length: count }, (_, atNs) => ({
      ...({ atNs, round: 1, arm: "a", worker: 1, op: "release", phase: "invoke" } as const),
    })),
  });
  const [condition] = releaseRacesRenewal.reach;
  expect(condition?.reached(held(540), five)).toBe(true);
  expect(condition?.reached(held(539), five)).toBe(false);
  expect(condition?.reached(held(540), one)).toBe(false);
  expect(condition?.reached(held(1_800), one)).toBe(true);
});
