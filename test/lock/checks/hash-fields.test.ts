import { expect, test } from "vitest";
import { analyzeLockRound } from "../../../harness/lock/checks/round.ts";
import { execution, planOf, sent } from "./hand-written.ts";

function endsOf(...commands) {
  const events = [
    ...["k1", "k2"].flatMap((key) => execution({ worker: 1, key, job: key, acquire: [0, 10] })),
    ...commands.map((command) => ({ ...sent(1, 5, command), key: undefined })),
  ].sort((a, b) => a.atNs - b.atNs);
  const { entries } = analyzeLockRound({ arm: "any", round: 1, events }, planOf());
  return entries.map(({ end, endNs }) => `${end?.how} at ${endNs / 1e6}`);
}

test.each([
  [["HSETNX k1 owner t1", "HPEXPIRE k1 500 FIELDS 1 owner"], ["expired at 505"]],
  [["HSETEX k1 FNX EX 2 FIELDS 1 owner t1", "HSETEX k1 FNX EX 9 FIELDS 1 owner t2"], ["expired at 2005"]],
  [
    ["HSET k1 owner t1 note x", "HEXPIRE k1 1 FIELDS 1 owner"],
    ["unknown at 5", "unknown at 5"],
  ],
  [
    ["HSETEX all FNX PX 100 FIELDS 1 k1 t1", "HSETEX all FNX PX 300 FIELDS 1 k2 t2"],
    ["expired at 105", "expired at 305"],
  ],
])(
  "the expiry of a lock stored in a hash field is inferred from the traced Redis commands %j as %j",
  (commands, ends) => {
    expect(endsOf(...commands)).toEqual(ends);
  },
);
