import { globSync } from "tinyglobby";
import { expect, test } from "vitest";

test("every test file is in a test suite's folder, such as unit or e2e, so that none is silently skipped", () => {
  const ignore = ["test/{unit,e2e,gate,compatibility,long}/**", "test/{fixtures,tools}/**"];
  expect(globSync("test/**/*.test.ts", { ignore })).toEqual([]);
});
