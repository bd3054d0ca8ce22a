import { expect, test } from "vitest";
import { parseWorkloadText } from "../../harness/commands/workload-text.ts";
import { findWorkload } from "../../harness/commands/workloads.ts";

test.each([
  ["set-nx", { place: "set-nx", isFile: false, options: {} }],
  ["./my-lock.ts", { place: "./my-lock.ts", isFile: true, options: {} }],
  ["my-lock.cjs", { place: "my-lock.cjs", isFile: true, options: {} }],
  [
    "my-lock.ts(retries=3, fast=true, every=2s, name='a b')",
    { place: "my-lock.ts", isFile: true, options: { retries: 3, fast: true, every: "2s", name: "a b" } },
  ],
])("parseWorkloadText splits %s into a name or path and its options", (text, parsed) => {
  expect(parseWorkloadText(text)).toEqual(parsed);
});

test("a workload option whose name ends in Ms accepts a duration unit", () => {
  expect(parseWorkloadText("set-nx-renewing(renewEveryMs=2s)").options).toEqual({ renewEveryMs: 2_000 });
  expect(parseWorkloadText("set-nx-renewing(renewEveryMs=500)").options).toEqual({ renewEveryMs: 500 });
  expect(() => parseWorkloadText("x(renewEveryMs=soon)")).toThrow('"soon" is not a valid duration');
});

test("a lock option without a value, as in set-nx(retries), is rejected", () => {
  expect(() => parseWorkloadText("set-nx(retries)")).toThrow('"retries" is not a valid option; write name=value.');
});

test("a comma-separated list of CRDT library versions selects one CRDT under test, with one npm package per version", () => {
  const { ref } = findWorkload("crdt", "automerge@2.0.2,automerge@3.5.0", "/");
  expect(ref).toMatchObject({
    name: "automerge@2.0.2,automerge@3.5.0",
    packages: ["@automerge/automerge@2.0.2", "@automerge/automerge@3.5.0"],
  });
  expect(() => findWorkload("crdt", "document@1.0.0", "/")).toThrow("there is no such crdt");
});

test("a CRDT library's version must be exact", () => {
  expect(findWorkload("crdt", "yjs@13.5.0", ".").ref.packages).toEqual(["yjs@13.5.0"]);
  for (const text of ["yjs@latest", "yjs@^13", "yjs@13"]) {
    expect(() => findWorkload("crdt", text, ".")).toThrow(/name an exact version, such as yjs@\d+\.\d+\.\d+\./);
  }
});
