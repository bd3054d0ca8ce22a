import { expect, test } from "vitest";
import { startKeyspaceAudit } from "../../harness/lock/benchmark/audit.ts";
import { reportKeyspaceMismatches } from "../../harness/lock/benchmark/failures.ts";

/**
 * Starts the keyspace audit of a lock for which a single acquire and release makes `writes` writes and leaves `keys`
 * keys.
 */
async function audited(single: { writes: number; keys: number }, onRead = () => {}) {
  const counts = { acquires: 0, releases: 0, writes: 0, keys: 0 };
  const cycles = (times, { writes, keys } = single) => {
    counts.acquires += times;
    counts.releases += times;
    counts.writes += times * writes;
    counts.keys += times * keys;
  };
  const finish = await startKeyspaceAudit({
    // The first calls write more, because they also register the workers.
    sendSingleCalls: async () => cycles(4, counts.acquires === 0 ? { writes: 9, keys: 3 } : single),
    countCalls: async () => ({ ...counts }),
    async readKeyspace() {
      onRead();
      return { ...counts };
    },
    // An aborted signal skips the waits between readings.
    signal: AbortSignal.abort(),
  });
  return { counts, cycles, finish };
}

const SET_NX = { writes: 2, keys: 0 };

test.each([
  ["SET NX", SET_NX],
  ["a lock with a fencing counter for each key", { writes: 3, keys: 1 }],
  ["a lock that does not use Redis", { writes: 0, keys: 0 }],
])(
  "the lock benchmark's cross-check of its calls against Redis's write and key counts passes for %s",
  async (_, single) => {
    const { cycles, finish } = await audited(single);
    cycles(10_000);
    expect(await finish()).toBeUndefined();
  },
);

test.each([1, 1_000])(
  "a benchmark in which %i acquires succeed without a Redis write reports locking under load as not tested",
  async (open) => {
    const { cycles, finish } = await audited(SET_NX);
    cycles(10_000);
    cycles(open, { writes: 0, keys: 0 });
    const audit = await finish();
    expect(audit).toEqual({ grants: 10_000 + open, writesPerGrant: 2, missingWrites: 2 * open, leftoverKeys: 0 });
    expect(reportKeyspaceMismatches([], [{ arm: "mine", jobsPerSecond: 1, audit }])).toMatchObject([
      { arm: "mine", name: "locking under load", state: "not tested" },
    ]);
  },
);

test("a benchmark in which keys remain after their release reports release under load as not tested", async () => {
  const { cycles, finish } = await audited(SET_NX);
  cycles(30, { writes: 1, keys: 1 });
  expect(reportKeyspaceMismatches([], [{ arm: "mine", jobsPerSecond: 1, audit: await finish() }])).toMatchObject([
    { name: "release under load", message: expect.stringContaining("30 keys remained") },
  ]);
});

test("the lock benchmark does not count a key left by a failed acquire as a failed release", async () => {
  const { counts, finish } = await audited(SET_NX);
  for (const name of ["acquires", "writes", "keys"]) counts[name] += 5;
  expect(await finish()).toBeUndefined();
});

test.each([2, 200])("the benchmark waits for %i slow releases before it counts leftover Redis keys", async (late) => {
  let pending = 0;
  const { counts, cycles, finish } = await audited(SET_NX, () => {
    if (pending === 0) return;
    pending -= 1;
    counts.writes += 1;
    counts.keys -= 1;
  });
  cycles(late, { writes: 1, keys: 1 });
  pending = late;
  expect(await finish()).toBeUndefined();
});
