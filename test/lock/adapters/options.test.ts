import { expect, test } from "vitest";
import { milliseconds, readOptions } from "../../../workloads/locks/support.ts";

test("numeric lock options accept both numbers and numeric strings", () => {
  const shape = { renewEveryMs: milliseconds };
  expect(readOptions("lock", shape, { renewEveryMs: 200 })).toEqual({ renewEveryMs: 200 });
  expect(readOptions("lock", shape, { renewEveryMs: "200" })).toEqual({ renewEveryMs: 200 });
  expect(readOptions("lock", shape, {})).toEqual({});
});

test("an unknown or invalid lock option is rejected with the list of supported options", () => {
  expect(() => readOptions("set-nx", {}, { retries: 3 })).toThrow(/options of set-nx: .*retries.*understands none/);
  expect(() => readOptions("lock", { everyMs: milliseconds }, { everyMs: -1 })).toThrow(
    /options of lock: everyMs.*It understands everyMs\./,
  );
});
