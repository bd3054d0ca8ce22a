import { expect, test } from "vitest";
import type { CrdtAdapter } from "../../../harness/contracts/crdt-adapter.ts";
import { replayRecording } from "../../../harness/converge/search/counterexample.ts";
import type { RecordedStep } from "../../../harness/converge/world/recorded-steps.ts";
import { type Outline, outlineRules, outlineType } from "../../../workloads/crdts/types/outline.ts";
import { pureAdapter } from "../../../workloads/crdts/types/pure-adapter.ts";

const ERASED = "(erased)";

/** Returns each tree node's latest parent. A cycle is broken by making its most recently moved node a root. */
function showFolders({ log }: Outline): Map<string, string> {
  const order = log.filter(({ field }) => field === "folders");
  const parents = new Map(order.map(({ kind, value, below }) => [String(value), kind === "erase" ? ERASED : below]));
  const pathOf = (node: string) => {
    const path = [node];
    for (let above = parents.get(node); above && !path.includes(above); above = parents.get(above)) path.push(above);
    return path;
  };
  const last = order.map(({ value }) => String(value)).reverse();
  for (const node of last) if (pathOf(node).some((above) => parents.get(above) === node)) parents.set(node, "");
  return new Map([...parents].filter(([node]) => !pathOf(node).includes(ERASED)));
}

const adapter = pureAdapter({
  ...outlineType(outlineRules),
  fields: [{ name: "folders", type: "tree" }],
  show: (outline) => ({ folders: showFolders(outline) }),
});

const replay = (adapter: CrdtAdapter, steps: RecordedStep[]) =>
  replayRecording(adapter, {
    regions: 2,
    deep: false,
    all: false,
    cells: [["folders", "", ""]],
    encodings: ["state"],
    finish: 0,
    random: 0,
    steps,
  });

const put = (region: "fra" | "cai", kind: "insert" | "move", value: string, parent: string): RecordedStep => ({
  event: "operation",
  region,
  kind,
  field: "folders",
  value,
  index: 0,
  ...(parent === "" ? {} : { parent }),
});
const give = (region: "fra" | "cai", message: number): RecordedStep[] => [
  { event: "send", region, to: region === "fra" ? "cai" : "fra", encoding: "state", message },
  { event: "deliver", message },
];

test("a tree CRDT may break a cycle of concurrent moves by making one node a root", () => {
  const steps = [
    put("fra", "insert", "n0", ""),
    put("fra", "insert", "n1", "n0"),
    put("fra", "insert", "n2", "n0"),
    ...give("fra", 0),
    put("fra", "move", "n1", "n2"),
    put("cai", "move", "n2", "n1"),
    ...give("fra", 1),
  ];
  const told = replay(adapter, steps);
  expect(told).toMatchObject({ oracle: "", eventsAfter: steps.length });
  expect(told.values).toEqual(Array(2).fill(expect.stringContaining('"n1": ""')));
});

test("a tree CRDT may make a node a root if its parent was concurrently deleted", () => {
  const showOrphans = (outline: Outline) => {
    const shown = showFolders(outline);
    if (!shown.has("n0")) for (const { value, below } of outline.log) if (below === "n0") shown.set(String(value), "");
    return { folders: shown };
  };
  const keepsOrphans = pureAdapter({
    ...outlineType(outlineRules),
    fields: [{ name: "folders", type: "tree" }],
    show: showOrphans,
  });
  const steps: RecordedStep[] = [
    put("fra", "insert", "n0", ""),
    ...give("fra", 0),
    { event: "operation", region: "fra", kind: "erase", field: "folders", value: "n0", index: 0 },
    put("cai", "insert", "n1", "n0"),
    ...give("fra", 1),
  ];
  expect(replay(keepsOrphans, steps)).toMatchObject({ oracle: "", values: Array(2).fill('{folders: Map{"n1": ""}}') });
});

test("a tree CRDT that keeps a deleted node's child fails as RESURRECTED, and the finding names both nodes", () => {
  const withoutErased = ({ log }: Outline) => {
    const parents = new Map(log.map(({ value, below }) => [String(value), below]));
    for (const { kind, value } of log) if (kind === "erase") parents.delete(String(value));
    return { folders: parents };
  };
  const steps: RecordedStep[] = [
    put("fra", "insert", "n0", ""),
    put("fra", "insert", "n1", "n0"),
    { event: "operation", region: "fra", kind: "erase", field: "folders", value: "n0", index: 0 },
  ];
  const keepsOthers = pureAdapter({
    ...outlineType(outlineRules),
    fields: [{ name: "folders", type: "tree" }],
    show: withoutErased,
  });
  expect(replay(keepsOthers, steps)).toMatchObject({
    oracle: "RESURRECTED",
    expected: 'folders does not have "n1", since its ancestor "n0" was erased',
  });
});
