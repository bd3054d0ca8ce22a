import { expect, test } from "vitest";
import { judgeLock } from "../../../harness/lock/judge.ts";
import { mergePropertyResults } from "../../../harness/verdict/verdict.ts";
import { event, hold, runOf, sent } from "./hand-written.ts";

const judge = (...events) => judgeLock(runOf([...hold(1, 0, 100), ...hold(2, 200, 300), ...events])).properties;
const findUntested = (properties) => properties.find(({ name }) => name === "writes to the lock's key");

test.each(["SETRANGE k1 0 x", "INCR k1", "RESTORE k1 0 dump REPLACE", "DELEX k1 IFDEQ digest", "NEW.COMMAND k1"])(
  "%s on the lock's key is untested, even beside rounds that passed",
  (text) => {
    const merged = mergePropertyResults([...judge(), ...judge(sent(2, 250, text))]);
    expect(findUntested(merged)).toMatchObject({
      state: "not tested",
      message: expect.stringContaining(text.split(" ")[0]),
    });
  },
);

test("so is a command that only the server ran, because the model behind the proxy's trace lacks it", () => {
  const detail = { kind: "unknown", command: "HGETDEL", node: 1, db: 0, physicalKey: "k1" };
  expect(findUntested(judge(event([250, "trace", "info", { detail }]))).message).toMatch(/HGETDEL.*--trace on/);
});

test.each(["RPUSH k1:waiters t2", "INCR k1:fence", "DUMP k1"])("%s leaves the lock's key alone", (text) => {
  expect(findUntested(judge(sent(2, 250, text)))).toBeUndefined();
});
