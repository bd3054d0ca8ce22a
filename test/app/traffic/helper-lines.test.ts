import { expect, test } from "vitest";
import { skipHelperStackFrames } from "../../../harness/traffic/helper-lines.ts";

const linesOf = (...commands) =>
  skipHelperStackFrames(
    commands.map(([text, place, caller]) => ({ atMs: 0, process: "api-1", kind: "command", text, place, caller })),
  ).map(({ place }) => place);

test("commands sent through a query wrapper are attributed to the wrapper's callers", () => {
  expect(linesOf(["SELECT 1", "db.js:3", "api.js:7"], ["UPDATE a", "db.js:3", "api.js:9"])).toEqual([
    "api.js:7",
    "api.js:9",
  ]);
});

test("a function that always sends the same command is not treated as a query wrapper", () => {
  expect(linesOf(["GET a", "cache.js:3", "api.js:7"], ["GET b", "cache.js:3", "api.js:9"])).toEqual([
    "cache.js:3",
    "cache.js:3",
  ]);
});

test("the commands of a single library call, such as MULTI and EXEC, are attributed to that call's own source line", () => {
  expect(linesOf(["MULTI", "a.js:3", "api.js:7"], ["EXEC", "a.js:3", "api.js:7"])).toEqual(["a.js:3", "a.js:3"]);
});
