import { expect, it } from "vitest";
import { deleteOwnKeys, findLeftoverRuns, isRunName } from "../../harness/redis/leftover-keys.ts";

const [old, later] = ["lock-20260131T120005Z-3f9a1c", "compare-20260201T120005Z-a0a0a0"];
const batches = [
  [`holdfast:${later}:job:1`, "holdfast:theirs", "holdfast:lock-1-a:key"],
  [`holdfast:${old}:job:1`, `mutex:holdfast:${later}:job:2`, `holdfast:${old}`],
];
const client = {
  scan: async (cursor: string | number) => [cursor === "0" ? "7" : "0", batches[cursor === "0" ? 0 : 1]],
} as unknown as Parameters<typeof findLeftoverRuns>[0];

it("findLeftoverRuns counts each earlier run's Redis keys, oldest run first, and ignores similar prefixes", async () => {
  expect(await findLeftoverRuns(client)).toEqual({
    runs: [
      { run: old, keys: 1 },
      { run: later, keys: 2 },
    ],
    isWhole: true,
  });
});

it("findLeftoverRuns marks its result incomplete if the scan times out", async () => {
  expect(await findLeftoverRuns(client, 0)).toEqual({ runs: [{ run: later, keys: 1 }], isWhole: false });
});

it.each(["*", "lock-20260131T120005Z-", "lock-20260131T120005Z-3f:*", "theirs", ""])(
  "the text %j is not accepted as the name of a run whose leftover Redis keys can be deleted",
  (text) => {
    expect(isRunName(text)).toBe(false);
  },
);

it("deleteOwnKeys deletes one run's keys, even if a lock library added its own prefix", async () => {
  const removed: string[] = [];
  const unlink = async (...keys: string[]) => void removed.push(...keys);
  await deleteOwnKeys({ ...client, unlink } as never, `holdfast:${later}:`);
  expect(removed).toEqual([`holdfast:${later}:job:1`, `mutex:holdfast:${later}:job:2`]);
});
