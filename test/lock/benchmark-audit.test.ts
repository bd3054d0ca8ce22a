import { expect, test } from "vitest";
import { readKeyspace, startKeyspaceAudit } from "../../harness/lock/benchmark/audit.ts";
import { reportKeyspaceMismatches } from "../../harness/lock/benchmark/failures.ts";

/** Starts the keyspace audit of a lock whose single acquire and release changes Redis's counters by `single`. */
async function audited(single, onRead = () => {}) {
  const counts = { acquires: 0, releases: 0, writes: 0, removals: 0, expiredKeys: 0 };
  const cycles = (times, each = single) => {
    for (const [name, count] of Object.entries({ acquires: 1, releases: 1, ...each })) counts[name] += times * count;
  };
  const finish = await startKeyspaceAudit({
    // The first calls write more, because they also register the workers.
    sendSingleCalls: async () => cycles(4, counts.acquires === 0 ? { writes: 9, removals: 3 } : single),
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

const SET_NX = { writes: 2, removals: 1 };

test.each([
  ["SET NX", SET_NX],
  ["a lock with a fencing counter for each key", { writes: 3, removals: 1 }],
  ["a lock that does not use Redis", {}],
])("the lock benchmark's cross-check of its calls against Redis's counters passes for %s", async (_, single) => {
  const { cycles, finish } = await audited(single);
  cycles(10_000);
  expect(await finish()).toBeUndefined();
});

test.each([1, 1_000])(
  "a benchmark in which %i acquires succeed without a Redis write reports locking under load as not tested",
  async (open) => {
    const { cycles, finish } = await audited(SET_NX);
    cycles(10_000);
    cycles(open, {});
    const audit = await finish();
    expect(audit).toEqual({ grants: 10_000 + open, writesPerGrant: 2, missingWrites: 2 * open, leftoverKeys: 0 });
    expect(reportKeyspaceMismatches([], [{ arm: "mine", jobsPerSecond: 1, audit }])).toMatchObject([
      { arm: "mine", name: "locking under load", state: "not tested" },
    ]);
  },
);

test("a benchmark in which keys remain after their release reports release under load as not tested", async () => {
  const { cycles, finish } = await audited(SET_NX);
  cycles(30, { writes: 1 });
  expect(reportKeyspaceMismatches([], [{ arm: "mine", jobsPerSecond: 1, audit: await finish() }])).toMatchObject([
    { name: "release under load", message: expect.stringContaining("30 keys remained") },
  ]);
});

test("the lock benchmark does not count a key left by a failed acquire as a failed release", async () => {
  const { counts, finish } = await audited(SET_NX);
  for (const name of ["acquires", "writes"]) counts[name] += 5;
  expect(await finish()).toBeUndefined();
});

test.each([2, 200])("the benchmark waits for %i slow releases before it counts leftover Redis keys", async (late) => {
  let pending = 0;
  const { counts, cycles, finish } = await audited(SET_NX, () => {
    if (pending === 0) return;
    pending -= 1;
    counts.writes += 1;
    counts.removals += 1;
  });
  cycles(late, { writes: 1 });
  pending = late;
  expect(await finish()).toBeUndefined();
});

test("a key that expires before its DEL is no missing write", async () => {
  const { cycles, finish } = await audited({ writes: 4, removals: 2 });
  cycles(1_000, { writes: 3, removals: 2, expiredKeys: 1 });
  expect(await finish()).toBeUndefined();
});

test.each([
  ["its release is skipped", { writes: 1, expiredKeys: 1 }],
  ["other calls skip Redis", { expiredKeys: 5 }],
])("a key that expires excuses nothing if %s", async (_, underLoad) => {
  const { cycles, finish } = await audited(SET_NX);
  cycles(30, underLoad);
  expect(await finish()).toMatchObject({ missingWrites: 30 });
});

test("the audit reads writes, expirations and every kind of removal from INFO", async () => {
  const info = [
    "rdb_changes_since_last_save:9",
    "expired_keys:2",
    "cmdstat_del:calls=3,usec=1",
    "cmdstat_hdel:calls=4,usec=1",
    "cmdstat_get:calls=50,usec=1",
  ];
  const node = { admin: { call: async () => info.join("\r\n") } };
  expect(await readKeyspace([node, node])).toEqual({ writes: 18, removals: 14, expiredKeys: 4 });
});
