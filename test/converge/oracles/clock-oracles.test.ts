// @module-tag gate

import { expect, test } from "vitest";
import { replayRecording } from "../../../harness/converge/search/counterexample.ts";
import { register } from "../../fixtures/converge/register.mjs";
import { search } from "../search.ts";

test("a CRDT that throws on excessive clock drift passes, with or without stamp()", async () => {
  expect((await search(register())).failed).toEqual({});
  expect((await search(register({ replica: () => ({ stamp: undefined }) }))).failed).toEqual({});
});

test("a CRDT that returns CLOCK_DRIFT on excessive drift passes without declaring a hybrid logical clock", async () => {
  const refusing = (call) => (argument) => {
    try {
      return call(argument);
    } catch {
      return "CLOCK_DRIFT";
    }
  };
  const replica = ({ apply, receive }) => ({ apply: refusing(apply), receive: refusing(receive) });
  expect((await search(register({ replica, declared: { hlc: undefined } }))).failed).toEqual({});
});

test("an exception in receive() is a crash, not a drift rejection, while the replicas' clocks agree", async () => {
  const replica = () => ({
    receive() {
      throw new Error("no");
    },
  });
  expect((await search(register({ replica }), 5)).failure).toMatchObject({ oracle: "CRASH" });
});

test("simulated CRDT replicas' clocks start in 2026, but in 1970 when an older counterexample without a start time is replayed", async () => {
  const packed = register({
    replica: (correct) => ({
      stamp() {
        const { l, c } = correct.stamp();
        return { l, c: (l * 65_536 + c) % 65_536 };
      },
    }),
  });
  const { failure } = await search(packed, 10);
  expect(new Date(failure.steps[0].clock.wallMs).getUTCFullYear()).toBe(2026);
  expect(replayRecording(packed, failure.recording).oracle).toBe(failure.oracle);
  const old = replayRecording(packed, { ...failure.recording, startMs: undefined });
  expect([old.oracle, old.steps[0].clock.wallMs]).toEqual(["", 100_000_000]);
});
