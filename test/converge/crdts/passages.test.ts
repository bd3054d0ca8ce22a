// @module-tag gate
// @module-tag build

import { expect, it } from "vitest";
import { replayRecording } from "../../../harness/converge/search/counterexample.ts";
import { loadAdapter } from "./fixture.ts";

/** Two users concurrently type two letters each into an empty text, and then their replicas sync. */
async function typeTogether(library: string, way: "forwards" | "backwards") {
  const adapter = await loadAdapter(library, library === "automerge" ? { keepsPassages: true } : {});
  const type = (region: "fra" | "cai", value: string, index: number) =>
    ({ event: "operation", region, kind: "insert", field: "text", value, index }) as const;
  const second = way === "forwards" ? 1 : 0;
  return replayRecording(adapter, {
    regions: 2,
    deep: false,
    all: false,
    cells: [["text", "", ""]],
    finish: 0,
    random: 0,
    encodings: [adapter.encodings[0]!.name],
    steps: [type("fra", "a", 0), type("fra", "b", second), type("cai", "x", 0), type("cai", "y", second)],
  });
}

it.each(["yjs", "loro"])(
  "%s does not interleave concurrently typed text, whether typed forwards or backwards",
  async (library) => {
    expect(await typeTogether(library, "forwards")).toMatchObject({ oracle: "" });
    expect(await typeTogether(library, "backwards")).toMatchObject({ oracle: "" });
  },
);

it("automerge interleaves concurrent text that is typed backwards", async () => {
  expect(await typeTogether("automerge", "forwards")).toMatchObject({ oracle: "" });
  expect(await typeTogether("automerge", "backwards")).toMatchObject({
    oracle: "INTERLEAVED",
    expected: 'text has "a" directly after "b": fra typed them in that order, and nobody typed in between',
  });
});
