import { expect, test } from "vitest";
import { ORACLES } from "../../harness/converge/oracles/registry.ts";
import { propertyOfOracle } from "../../harness/converge/properties.ts";
import { findingsOf, judgeOutcome } from "../../harness/converge/verdict.ts";
import { SITUATION_LABELS } from "../../harness/converge/world/coverage.ts";
import { convergeResult, failedConvergeResult, zooResult } from "../fixtures/results/converge-result.ts";

const crdts = (failed: Record<string, number>) => failedConvergeResult().crdts.map((crdt) => ({ ...crdt, failed }));

test("converge findings name the CRDT and describe the failure in plain words, in random and exhaustive searches", () => {
  const found = crdts({ "ADD-LOST": 3, "LOST-UPDATE": 1, MINE: 2 });
  for (const mode of ["fuzz", "exhaustive"] as const) {
    expect(findingsOf({ mode, crdts: found }).slice(0, 3)).toMatchObject([
      { arm: found[0]!.name, check: "ADD-LOST", class: "something that was added is missing", count: 3 },
      { arm: found[0]!.name, check: "LOST-UPDATE", class: "an update was lost", count: 1 },
      { arm: found[0]!.name, check: "MINE", class: "an oracle of its own objects", count: 2 },
    ]);
  }
});

test("a passing converge verdict says so if a slow CRDT allowed only a few schedules", () => {
  const [crdt] = convergeResult().crdts;
  const reason = (changed: Partial<typeof crdt>) =>
    judgeOutcome(
      [{ crdt: { ...crdt!, schedulesAsked: undefined, ...changed }, files: {}, warnings: [], interrupted: false }],
      {
        mode: "fuzz",
        crdts: [{}] as never,
      },
    ).statusReason;
  expect(reason({ schedules: 97 })).toMatch(/only time for 97 schedules of document, so bugs may be missed/);
  expect(reason({ schedules: 100, elapsedMs: 60_000 })).toContain("The minimum of 1,000 needs --time 900s.");
  expect(reason({ schedules: 999 })).toContain("only time for 999");
  for (const enough of [{ schedules: 5_000 }, { schedules: 97, schedulesAsked: 97 }, { schedules: 1_000 }]) {
    expect(reason(enough)).toMatch(/^All \d+ checks passed\.$/);
  }
});

const outcomeOf = (changed) => {
  const crdt = { ...convergeResult().crdts[0], schedules: 100, schedulesAsked: 100, ...changed };
  return judgeOutcome([{ crdt, files: {}, warnings: [], interrupted: false }], { mode: "fuzz", crdts: [{}] });
};
const statesOf = ({ properties }) => Object.fromEntries(properties.map(({ name, state }) => [name, state]));

test("a converge run's status is derived from its properties' states", () => {
  const offers = ["convergence", "right values", "clock"];
  const passed = outcomeOf({ offers, untested: ["survivesLoss: false"] });
  expect(passed).toMatchObject({ status: "passed", leftOut: ["what document rules out with survivesLoss: false"] });
  expect(passed.properties[2]).toEqual({
    name: "clock",
    arm: "document",
    state: "held",
    tested: { schedules: 100, events: 12_890_112 },
  });
  const failed = outcomeOf({ offers, failed: { "HLC-DRIFT": 3, MINE: 1 } });
  expect(failed.status).toBe("failed");
  expect(statesOf(failed)).toEqual({
    convergence: "held",
    "right values": "held",
    clock: "violated",
    MINE: "violated",
  });
  expect(failed.properties[0].tested).toMatchObject({ schedules: 96 });
  const unknown = outcomeOf({ offers, alwaysRefused: ["claim"] });
  expect([unknown.status, statesOf(unknown)["right values"]]).toEqual(["unknown", "not tested"]);
});

test("convergence is reported as not tested if every schedule crashed", () => {
  expect(statesOf(outcomeOf({ failed: { CRASH: 100 } }))).toMatchObject({
    convergence: "not tested",
    "no crash": "violated",
  });
});

test("losing an acknowledged write violates the 'confirmed writes' property rather than convergence", () => {
  const failures = [{ oracle: "DIVERGED", steps: [{ acknowledges: 0 }] }];
  const outcome = outcomeOf({ offers: ["convergence", "confirmed writes"], failed: { DIVERGED: 1 }, failures });
  expect(statesOf(outcome)).toEqual({ convergence: "held", "confirmed writes": "violated" });
});

test.each([{}, { DIVERGED: 1 }])(
  "the check that a sync server keeps acknowledged writes passes only if the server restarted after acknowledging one (other failures: %j)",
  (failed) => {
    const outcomeAfter = (restarts: number) =>
      outcomeOf({
        offers: ["convergence", "confirmed writes"],
        failed,
        sometimes: { [SITUATION_LABELS.restartAfterAnswer]: restarts },
      });
    expect(statesOf(outcomeAfter(1))["confirmed writes"]).toBe("held");
    expect(Object.keys(statesOf(outcomeAfter(0)))).toEqual(["convergence"]);
    expect(outcomeAfter(0).leftOut).toEqual([
      "confirmed writes: the server never restarted after it had answered a write",
    ]);
  },
);

test("every CRDT check maps to a reported property", () => {
  for (const { name } of ORACLES) expect(propertyOfOracle(name)).not.toBe(name);
});

test("with --zoo, each deliberately broken CRDT that goes undetected is a finding", () => {
  const { crdts: zoo } = zooResult();
  const alive = zoo.filter(({ mutant }) => mutant?.killed !== true).map(({ name }) => name);
  expect(findingsOf({ mode: "zoo", crdts: zoo }).map(({ arm }) => arm)).toEqual(alive);
});

test("every CRDT check has a unique title of at most 60 characters", () => {
  const titles = ORACLES.map(({ title }) => title);
  expect(new Set(titles).size).toBe(ORACLES.length);
  for (const title of titles) expect(title).toMatch(/^[a-z].{5,59}$/);
});
