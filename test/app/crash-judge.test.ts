import { expect, test } from "vitest";
import { removeHeartbeats } from "../../harness/jobs/stepped/heartbeats.ts";
import { isRetrying } from "../../harness/jobs/stepped/job-state.ts";
import { RecoveryChecker } from "../../harness/jobs/stepped/judge.ts";
import { findDequeue } from "../../harness/jobs/stepped/record.ts";
import {
  isHeldByRedeliveringLibrary,
  isLossCausedByQueueLibrary,
  listCrashLeftovers,
  listJobHolders,
  listJobLocations,
} from "../../harness/jobs/stepped/stored-job.ts";
import { planRecovery } from "../../harness/service/clock-jumps.ts";
import { findLibrary, hasRole } from "../../harness/service/queues/queues.ts";

const snapshot = (places, effects = []) => ({
  timeMs: 0,
  keys: new Map(),
  effects,
  items: new Map(Object.entries(places).map(([place, rows]) => [place, { place, content: JSON.stringify(rows) }])),
  tables: Object.fromEntries(Object.entries(places).map(([name, rows]) => [name, { source: "rows", rows }])),
});
const mail = { identity: "7" };
const [empty, queued, claimed] = [{}, { jobs: [{ tries: 0 }] }, { jobs: [{ tries: 1 }] }].map((one) => snapshot(one));
const done = (ids, effects = [mail], tries = 1) =>
  snapshot({ jobs: [{ tries, done: true }], paid: ids.map((id) => ({ id })) }, effects);
const states = [{ snapshot: claimed, changed: ["jobs"], effectsBefore: [] }];
const recording = { empty, queued, finished: done([1]), states };

const after = (...snapshots) => ({ snapshots, writeKinds: [] });

test.each([
  ["another id and another attempt", [], done([3], [mail], 2), [], []],
  ["no row", [], done([]), ["the write to paid"], []],
  ["two rows", [], done([3, 4]), [], ["the write to paid"]],
  ["no effect", [], done([3], []), ['the effect "7"'], []],
  ["an effect before the crash and after it", [mail], done([3]), [], ['the effect "7"']],
  ["the same idempotency key", [{ ...mail, key: "a" }], done([3], [{ ...mail, key: "a" }]), [], []],
  ["a new idempotency key", [{ ...mail, key: "a" }], done([3], [{ ...mail, key: "b" }]), [], ['the effect "7"']],
])(
  "the crash recovery check finds exactly the missing and repeated writes and side effects if the retried job ends with %s",
  (_, earlier, recovered, missing, repeated) => {
    const judge = new RecoveryChecker(recording, []);
    judge.learnFromRerun(done([2]));
    judge.learnFromClaim(states[0], after(done([5], [mail], 2)));
    const mismatch = judge.compare({ snapshot: claimed, effectsBefore: earlier }, after(recovered));
    expect(Object.values(mismatch).map((all) => all.map(({ subject }) => subject))).toEqual([
      missing,
      repeated,
      [],
      [],
      [],
    ]);
  },
);

/** Records a job whose steps leave the given snapshots. The first snapshot is the state after the job is enqueued. */
function recordSteps(snapshots, ignored = [], library = undefined) {
  const steps = snapshots.map((one, index) => ({
    snapshot: one,
    changed: [],
    effectsBefore: [],
    writeKinds: [`write ${index}`],
  }));
  const job = { empty, queued: snapshots[0], finished: snapshots.at(-1), states: steps, library };
  const judge = new RecoveryChecker(job, ignored);
  const describe = (step, aftermath) =>
    Object.entries(judge.compare(steps[step], aftermath))
      .flatMap(([kind, all]) => all.map(({ data }) => `${kind} ${data.text}`))
      .join("; ");
  return { job, judge, steps, describe };
}
const order = (row) => snapshot({ orders: row ? [row] : [] }, [mail]);

test.each([
  [[0, 10], 20, "repeated orders.value: 20, expected 10"],
  [[100, 90], 80, "repeated orders.value: 80, expected 90"],
  [[0, 10], 0, "missing orders.value: 0, expected 10"],
  [[0, 10, 15], 5, "missing orders.value: 5, expected 15"],
  [[0, 10, 0], 10, "missing orders.value: 10, expected 0"],
  [["new", "paid"], "failed", 'missing orders.value: "failed", expected "paid"'],
  [["", "a,"], "a,a,", 'repeated orders.value: "a,a,", expected "a,"'],
  [[{ points: 0 }, { points: 5 }], { points: 10 }, "repeated orders.value.points: 10, expected 5"],
  [
    [
      [1, 2, 3],
      [2, 3],
    ],
    [3],
    "repeated orders.value: none, expected 2",
  ],
  [[{ token: "a" }, { token: "b" }], { token: "a" }, "missing orders.value.token: ***, expected ***"],
])(
  "a column that normally takes the values %j, but ends as %j after a crash, is reported as a missing or repeated write",
  (values, value, expected) => {
    expect(recordSteps(values.map((one) => order({ value: one }))).describe(1, after(order({ value })))).toBe(expected);
  },
);

test("after a crash, an amount that stays reserved is reported as a repeated write if the retried job reserved and released it again", () => {
  const { describe } = recordSteps([0, 10, 0].map((held) => order({ held })));
  const snapshots = [order({ held: 10 })];
  expect(describe(1, { snapshots, writeKinds: ["write 1", "write 2"] })).toMatch(/^repeated/);
  expect(describe(1, { snapshots, writeKinds: ["write 1"] })).toMatch(/^missing/);
});

test("after a crash, an amount that stays reserved is reported as a repeated write even if the retried job skips another write of that transaction", () => {
  const { describe, steps } = recordSteps([0, 10, 0].map((held) => order({ held })));
  steps[1].writeKinds = ["INSERT INTO receipts", "UPDATE orders"];
  const snapshots = [order({ held: 10 })];
  expect(describe(1, { snapshots, writeKinds: ["UPDATE orders", "write 2"] })).toMatch(/^repeated/);
  expect(describe(1, { snapshots, writeKinds: ["INSERT INTO receipts", "write 2"] })).toMatch(/^missing/);
});

test("crash recovery ignores and lists only the columns that a redelivery alone changes, such as an attempt counter", () => {
  const row = (attempts, refunded) => order({ attempts, refunded });
  const { judge, steps, describe } = recordSteps([row(0, 0), row(1, 0), row(1, 10)]);
  judge.learnFromClaim(steps[1], after(row(2, 0)));
  expect(describe(2, after(row(2, 20)))).toBe("repeated orders.refunded: 20, expected 10");
  expect(judge.listIgnored(steps[2], after(row(2, 20)))).toMatchObject([{ field: "orders.attempts" }]);
});

test("the crash recovery check reports a column that was never written, even if its value varies between runs", () => {
  const { judge, describe } = recordSteps([order({ until: 1 }), order({ until: 31 })]);
  judge.learnFromRerun(order({ until: 32 }));
  expect([33, 1].map((until) => describe(0, after(order({ until }))))).toEqual([
    "",
    "missing orders.until: 1, expected a new value",
  ]);
});

const [MINUTE_MS, HOUR_MS, DAY_MS] = [60_000, 3_600_000, 86_400_000];
const orderAt = (timeMs, value) => ({ ...order({ value }), timeMs });

test.each([10 * MINUTE_MS, HOUR_MS, 30 * DAY_MS, 300 * DAY_MS])(
  "after a crash, a timestamp that a job extends by %i ms may shift with the clock, but must not be extended twice",
  (termMs) => {
    const paid = (timeMs, untilMs) => orderAt(timeMs, new Date(1.8e12 + untilMs).toISOString());
    const { judge, describe } = recordSteps([paid(0, -DAY_MS), paid(0, termMs)]);
    for (const jumpMs of [2 * MINUTE_MS, 25 * HOUR_MS]) judge.learnFromRerun(paid(jumpMs, jumpMs + termMs));
    expect(describe(1, after(paid(2 * HOUR_MS, 2 * HOUR_MS + termMs)))).toBe("");
    expect(describe(1, after(paid(2 * MINUTE_MS, 2 * termMs), paid(25 * HOUR_MS, 2 * termMs)))).toMatch(
      /^repeated orders.value: "20/,
    );
  },
);

test.each([
  [[0, 100], 102, 103, ""],
  [[0, 100], 102, 203, "repeated orders.value: 203, expected 100"],
  [[0, 100], 160, 203, ""],
  [[500, 400], 402, 301, "repeated orders.value: 301, expected 400"],
  [[0, 50, 100], 102, 50, "missing orders.value: 50, expected 100"],
  [[0, 0, 100], 102, 900, ""],
  [["", "a1"], "b2", "c3", ""],
])(
  "the crash recovery check allows for a value's normal variation between runs (values during the job %j, in a rerun %j, after the crash %j)",
  (values, control, value, expected) => {
    const { judge, describe } = recordSteps(values.map((one) => orderAt(0, one)));
    judge.learnFromRerun(orderAt(DAY_MS, control));
    expect(describe(1, after(orderAt(HOUR_MS, value)))).toBe(expected);
  },
);

test.each([
  ["is raised twice before it expires", HOUR_MS, MINUTE_MS, 20, "repeated Redis quota: 20, expected 10"],
  ["is right until it expires", HOUR_MS, MINUTE_MS, 10, ""],
  ["is written anew after it has expired", HOUR_MS, 2 * HOUR_MS, 5, ""],
  ["expires too soon to be observed reliably", 1_500, 500, 20, ""],
  ["workers also write without a job", HOUR_MS, MINUTE_MS, 20, "", 11],
])(
  "crash recovery reports a Redis value with a TTL only if it is reliably wrong before it expires (a value that %s)",
  (_, ttlMs, returnMs, value, expected, agedValue = undefined) => {
    const quota = (timeMs, stored) => ({
      timeMs,
      effects: [mail],
      keys: new Map(stored ? [["quota", { key: "quota", ttlMs }]] : []),
      tables: stored ? { "Redis quota": { source: "reads", rows: [{ key: "quota", value: stored }] } } : {},
    });
    const { judge, describe } = recordSteps([quota(0), quota(0, 10)]);
    judge.learnFromAging(quota(DAY_MS, agedValue));
    expect(describe(1, after(quota(returnMs, value), quota(DAY_MS)))).toBe(expected);
  },
);

test("after a crash, only the table or key that contains the job's payload is reported as storing the job", () => {
  const others = { cached: [{ id: 7 }], beats: [{ at: 1 }] };
  const taken = snapshot({ ...others, beats: [{ at: 2 }], lock: [{ owner: "a" }], taken: [{ job: 7 }] });
  const { job, steps } = recordSteps([snapshot({ ...others, ready: [{ id: 7 }] }), taken, snapshot(others)]);
  steps[1].changed = ["ready", "taken"];
  expect(listJobHolders(job, taken)).toEqual(["taken"]);
  expect(listJobHolders(job, snapshot({ ...others, beats: [{ at: 3 }] }))).toEqual([]);
});

test("if a heartbeat and a job write at the same step, the crash point at that step lists only the job's write", () => {
  const data = (at, sent) => snapshot({ beats: [{ at }], outbox: [{ sent }] });
  const { job, judge, steps } = recordSteps([data(1, false), data(2, false), data(3, true)]);
  Object.assign(job, { empty: job.queued, sampledCommands: [] });
  Object.assign(steps[1], { changed: ["beats"], isBackground: true });
  Object.assign(steps[2], { changed: ["beats", "outbox"], writeKinds: ["write 1", "write 2"] });
  judge.learnFromRerun(data(4, true));
  removeHeartbeats(job, judge);
  expect(job.states.slice(1)).toMatchObject([{ changed: ["outbox"], writeKinds: ["write 2"] }]);
});

test("a background cleanup that later deletes a row neither causes nor hides a crash recovery finding", () => {
  const { judge, describe } = recordSteps([order(), order({ total: 10 })]);
  judge.learnFromAging(order());
  expect(describe(0, after(order({ total: 10 }), order()))).toBe("");
  expect(describe(0, after(order(), order()))).toBe("missing orders: 0 new rows, expected 1");
  expect(describe(1, after(order({ total: 20 }), order()))).toMatch(/^repeated/);
});

test.each([
  [{ value: 1 }, ""],
  [{}, "missing"],
  [{ value: 2 }, "repeated"],
  [{ ttlMs: 9e6 }, ""],
  [{ ttlMs: 9e8 }, "missing"],
  [{ key: "queue:stats:done" }, "missing"],
  [{ key: "bull:mail:completed" }, ""],
  [{ controlKey: "other" }, ""],
  [{ ignored: ["Redis total"] }, ""],
  [{ ignored: ["Redis tot"] }, "missing"],
])(
  "the crash recovery check reports a missing or repeated Redis write, unless the key is short-lived, ignored, the queue's own or varies by run (%j: '%s')",
  ({ key = "total", ttlMs = -1, value, controlKey = key, ignored }, expected) => {
    const withKey = (name, stored) => ({
      effects: [mail],
      keys: new Map(stored ? [[name, { key: name, ttlMs }]] : []),
      tables: stored ? { [`Redis ${name}`]: { source: "reads", rows: [{ key: name, value: stored }] } } : {},
    });
    const { judge, describe } = recordSteps([withKey(key), withKey(key, 1)], ignored, findLibrary([key]));
    judge.learnFromRerun(withKey(controlKey, 1));
    expect(describe(0, after(withKey(key, value))).split(" ")[0]).toBe(expected);
  },
);

test("the crash test does not crash a worker at a heartbeat write, but does at a background write to the data that it compares", () => {
  const data = (at, sent) => snapshot({ beats: [{ at }], outbox: [{ sent }] });
  const { job, judge, steps } = recordSteps([data(1, false), data(2, false), data(2, true)]);
  Object.assign(job, { empty: job.queued, sampledCommands: [] });
  Object.assign(steps[1], { changed: ["beats"], isBackground: true, effectsAfter: [mail] });
  Object.assign(steps[2], { changed: ["outbox"], isBackground: true });
  judge.learnFromRerun(data(3, true));
  removeHeartbeats(job, judge);
  expect(job).toMatchObject({ states: [{ effectsAfter: [mail] }, steps[2]], heartbeatPlaces: ["beats"] });
});

/** Records a job that waits in `jobs`. @param key identifies its queue library */
const recordChanges = (key, steps) => ({
  empty,
  queued,
  states: steps.map((step) => ({ snapshot: claimed, changed: [], effectsBefore: [], ...step })),
  library: findLibrary([key]),
});

test("a job lost after its own write is not blamed on the queue library, although the library's write comes next", () => {
  const job = recordChanges("rq:wip", [
    { changed: ["jobs"] },
    { changed: ["invoices"] },
    { changed: ["rq:queue:mail"] },
    {},
  ]);
  expect(isLossCausedByQueueLibrary(job, 1, [false, true, false, false])).toBe(false);
});

test("a job lost in a crash is blamed on the queue library only if it could be lost during just one Redis round trip", () => {
  const job = recordChanges(
    "rq:wip",
    [1, 2, 3, 4].map(() => ({ changed: ["rq:wip"] })),
  );
  expect([0, 1].map((index) => isLossCausedByQueueLibrary(job, index, [true, true, false, false]))).toEqual([
    false,
    false,
  ]);
  expect(isLossCausedByQueueLibrary(job, 1, [false, true, false, false])).toBe(true);
});

test.each([
  ["{bull}:mail:wait", "BullMQ or Bull"],
  ["shop:bq:mail:waiting", "Bee-Queue"],
  ["shop:resque:queue:mail", "Resque"],
  ["shop:stat:processed:2025-01-01", "Sidekiq"],
  ["shop:dramatiq:default", "Dramatiq"],
  ["pitbull:1", undefined],
  ["shop:processes", undefined],
])("the Redis key %s identifies the queue library as %s", (key, name) => {
  expect(findLibrary([key])?.name).toBe(name);
});

test.each([
  ["dramatiq:__acks__.1.default", true],
  ["taken", false],
])(
  "after a crash, a job gets extra time to be redelivered only if it is stored in a queue library's own key (%s: %s)",
  (place, expected) => {
    const crash = snapshot({ [place]: [{ id: 7 }] });
    expect([crash, empty].map((now) => isHeldByRedeliveringLibrary(recording, crash, now))).toEqual([expected, false]);
  },
);

test("a crashed worker's claim on a job is reported as left over until another worker changes it", () => {
  expect([claimed, done([3])].map((now) => listCrashLeftovers(recording, claimed, now))).toEqual([["jobs"], []]);
  expect([claimed, empty].map((now) => listJobLocations(recording, now))).toEqual([["jobs"], []]);
});

test.each([
  ["the library closes it", "_kombu.binding.celery", "unacked", [], true],
  ["the library has a key prefix", "shop__kombu.binding.celery", "shop_unacked", [], true],
  ["the user's code closes it", "_kombu.binding.celery", "reserved", [], false],
  ["it spans the job", "_kombu.binding.celery", "unacked", [mail], false],
  ["only a name resembles the library's", "unacked", "unacked", [], false],
])(
  "a job lost in a crash is blamed on the queue library only if the library's own next write would have made it recoverable: %s",
  (_, key, closedBy, effectsBefore, expected) => {
    const steps = [{ changed: ["jobs"] }, { changed: [closedBy], effectsBefore }, {}];
    expect(isLossCausedByQueueLibrary(recordChanges(key, steps), 0, [true, false, false])).toBe(expected);
  },
);

test("a queue library's keys are recognised with a custom prefix, and so are its keys for metrics and scheduled jobs", () => {
  expect(["{shop}:mail:1", "orders:1"].map(findLibrary(["{shop}:mail:stalled-check"]).owns)).toEqual([true, false]);
  expect([hasRole("noJobs", "j|250101|9:05"), hasRole("timed", "rq:scheduled:default")]).toEqual([true, true]);
});

test("after a crash, the simulation lets the workers run just before each key's TTL expires, and after each clock jump", () => {
  const periods = planRecovery([0, 100], [-1, 60, 62, 30, 500], 5);
  expect(periods.map(({ fromMs, untilMs }) => `${fromMs}-${untilMs}`)).toEqual(["0-0", "25-30", "55-60", "100-100"]);
});

test("popping BullMQ's marker key is not mistaken for dequeuing the job", () => {
  const keys = ["bull:mail:marker", "bull:mail:wait"];
  const steps = keys.map((key) => ({ changed: [key] }));
  const produced = snapshot({ [keys[0]]: [], [keys[1]]: [] });
  expect(findDequeue({ empty, queued: produced, states: steps, library: findLibrary(keys) })).toBe(steps[1]);
});

test("a Bull job that is listed as active after a failed attempt counts as being retried only if its worker is still running", () => {
  const now = {
    keys: new Map(["id", "active"].map((name) => [name, { db: 0, key: Buffer.from(`bull:mail:${name}`) }])),
    tables: {
      jobs: {
        source: "reads",
        rows: [
          { key: "bull:mail:1", value: { name: "mail", timestamp: 1, failedReason: "503" } },
          { key: "bull:mail:active", value: [1] },
        ],
      },
    },
  };
  expect([true, false].map((isRunning) => isRetrying(now, isRunning))).toEqual([true, false]);
});
