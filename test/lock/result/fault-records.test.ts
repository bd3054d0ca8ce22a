import { expect, test } from "vitest";
import type { HistoryEvent } from "../../../harness/contracts/history.ts";
import { indexRoundEvents } from "../../../harness/history/round-index.ts";
import { measureRecoveryTime } from "../../../harness/lock/result/fault-records.ts";

const grantsAt = (...timesMs: number[]) =>
  indexRoundEvents({
    arm: "set-nx",
    round: 1,
    events: timesMs.map((ms): HistoryEvent => {
      const execution = `j${ms}/1@1.1`;
      return { atNs: ms * 1e6, round: 1, arm: "set-nx", op: "acquire", phase: "ok", worker: 1, execution };
    }),
  });
const kill = { effects: { server: "gone" }, startNs: 1_000e6, endNs: 1_500e6 } as const;

test("a lock's recovery time after a server fault ends with the first successful acquire after the longest gap", () => {
  // The grant at 1,005 ms was already in flight when the fault began. The gap before the grant at 9 s is unrelated to
  // the fault.
  const index = grantsAt(900, 1_005, 3_200, 3_300, 9_000);
  expect(measureRecoveryTime(kill, index)).toEqual({ grantsAgainAfterMs: 2_200 });
});

test("a fault's recovery time is null if no acquire succeeds afterwards, and absent if the fault stops no server", () => {
  expect(measureRecoveryTime(kill, grantsAt(900, 990))).toEqual({ grantsAgainAfterMs: null });
  expect(measureRecoveryTime({ ...kill, effects: { link: "interrupted" } }, grantsAt(900, 1_100))).toEqual({});
});
