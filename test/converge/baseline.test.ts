import { expect, test } from "vitest";
import { compareWithBaseline } from "../../harness/converge/baseline.ts";
import { resolveDistFile } from "../../harness/core/folders.ts";

const refOf = (name) => ({ name, path: resolveDistFile(`workloads/crdts/${name}.js`) });

test("row-level last-writer-wins loses updates under concurrent or reordered writes, while the document CRDT loses none", async () => {
  const { faults, example } = await compareWithBaseline(refOf("policies/row-lww"), {
    crdts: [refOf("types/document")],
    seed: 1,
  });
  expect(faults.filter(({ baseline }) => baseline === 0).map(({ fault }) => fault)).toEqual(["none", "duplicates"]);
  expect(faults.map(({ subject }) => subject)).toEqual([0, 0, 0, 0, 0]);
  expect(example.steps.filter(({ kind }) => kind === "operation")).toMatchObject([
    { text: "cai sets price to 120", value: "{price: 120}" },
    { text: "fra adds 5 to stock" },
  ]);
  expect(example).toMatchObject({ oracle: "LOST-UPDATE", expected: "price is 120", failedAt: 3 });
});
