import { globSync } from "tinyglobby";
import { expect, test } from "vitest";

test("every test file belongs to a tier, so that none is silently skipped", () => {
  const ignore = ["test/{unit,e2e,gate,compatibility,long}/**", "test/{fixtures,tools}/**"];
  expect(globSync("test/**/*.test.ts", { ignore })).toEqual([]);
});
