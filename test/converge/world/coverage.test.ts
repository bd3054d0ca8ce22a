import { expect, test } from "vitest";
import { listPossibleSituations } from "../../../harness/converge/threads/replica-worker.ts";
import { World } from "../../../harness/converge/world/world.ts";
import { createAdapter as document } from "../../../workloads/crdts/types/document.ts";
import { opCounterType } from "../../../workloads/crdts/types/operation-log.ts";
import { pureAdapter } from "../../../workloads/crdts/types/pure-adapter.ts";

const possible = (adapter: ConstructorParameters<typeof World>[0], regions = 3) =>
  listPossibleSituations(new World(adapter, { regions, maxEvents: 20 }));

test("a counter CRDT's coverage goals exclude timestamp ties, removes and clock drift", () => {
  const met = possible(pureAdapter(opCounterType) as ConstructorParameters<typeof World>[0]);
  expect(met).toContain("gap");
  for (const key of ["tie", "concurrentRemove", "driftRefusal", "collectedSome"]) expect(met).not.toContain(key);
});

test("the situations that a search must cover for a document CRDT include timestamp ties and clock drift, and forwarded messages only with three regions", () => {
  const adapter = document({}) as ConstructorParameters<typeof World>[0];
  expect(possible(adapter)).toEqual(
    expect.arrayContaining(["tie", "concurrentRemove", "driftRefusal", "forwardedAgain"]),
  );
  expect(possible(adapter)).not.toContain("gap");
  expect(possible(adapter, 2)).not.toContain("forwardedAgain");
});
