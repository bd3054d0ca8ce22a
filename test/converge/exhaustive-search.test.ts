// @module-tag gate
// @module-tag build

import { expect, test } from "vitest";
import { ExhaustiveSearch } from "../../harness/converge/search/exhaustive-search.ts";
import { documentAdapter } from "../fixtures/converge/document.ts";

test("an exhaustive search to depth 4 finds and counts the schedules that resurrect a deleted value", () => {
  const { codec: _, ...adapter } = documentAdapter("no-tombstone");
  const part = { regions: 2, depth: 4, symmetry: true, alphabet: "standard", allOracles: false, part: 0, parts: 1 };
  const search = new ExhaustiveSearch(adapter, part);
  search.advance();
  const { failed, failures } = search.report();
  expect(failed).toEqual({ RESURRECTED: 2 });
  expect(failures).toHaveLength(2);
});
