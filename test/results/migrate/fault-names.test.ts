import { join } from "node:path";
import { expect, test } from "vitest";
import { readKnownFindingsFile } from "../../../harness/commands/known/file.ts";
import { parseSimulationCounterexample } from "../../../harness/commands/simulation/counterexample.ts";
import { withFaultDefaults } from "../../../harness/lock/plan/stored-fault.ts";
import { renameFaultsOfResult } from "../../../harness/results/migrate/fault-names.ts";
import { project } from "../../support/simulations/project.ts";

test.each([
  ["lose-reply", "reset-after-apply"],
  ["redis-kill", "redis-kill(emptied=no)"],
  ["managed-failover-closed", "managed-failover(old=closed)"],
  ["redis-restart", "redis-restart"],
])("a stored counterexample's %s is read as %s", (stored, name) => {
  const at = { process: "redis-kill", command: "SET a", nth: 1 };
  const { faults } = parseSimulationCounterexample({ property: "p", seed: 1, faults: [{ name: stored, at }] });
  expect(faults).toEqual([{ name, at }]);
});

test.each([
  ["explore", "redis-kill + lose-reply", undefined, ["redis-kill(emptied=no)", "reset-after-apply"]],
  ["app --virtual", "redis-kill", undefined, ["refuse"]],
  ["app", "lose-reply", "POST /orders", ["reset-after-apply"]],
  ["app", "lose-reply", "duplicates", ["lose-reply"]],
  ["app", "redis-kill", undefined, ["redis-kill"]],
])("a known finding of %s with %s and the kind %s keeps its meaning", (command, written, kind, faults) => {
  const findings = [{ command, subject: "s", property: "p", kind, faults: [written] }];
  const folder = project({ "known.yaml": JSON.stringify({ schema: "harness.known/1", findings }) });
  expect(readKnownFindingsFile(join(folder, "known.yaml"))).toMatchObject([{ faults }]);
});

test("the faults of a search are renamed inside a real run's result, but not those of its trials", () => {
  const redelivery = { kind: "simulation", isApp: true, search: { defaultFaults: ["redis-kill", "lose-reply"] } };
  expect(renameFaultsOfResult({ kind: "app", known: [{ faults: ["redis-kill"] }], redelivery })).toMatchObject({
    known: [{ faults: ["redis-kill"] }],
    redelivery: { search: { defaultFaults: ["refuse", "reset-after-apply"] } },
  });
});

test("a stored plan's redis-restart without parameters still loses its keys", () => {
  expect(withFaultDefaults({ name: "redis-restart", parameters: {} }).parameters).toEqual({ emptied: "yes" });
});
