import { expect, test } from "vitest";
import { createLockOperationDetector, type SeenCommand } from "../../harness/jobs/infer/lock-traffic.ts";
import { Activity } from "../../harness/service/record/activity.ts";

type SentRequest = [atMs: number, worker: number, words: string, inScript?: "script"];

/** Returns the lock operations that are detected in these requests, each as `worker step key`. */
function stepsOf(sent: readonly SentRequest[]): string[] {
  const read = createLockOperationDetector();
  return sent.flatMap(([serverMs, worker, words, inScript]) => {
    const command: SeenCommand = {
      serverMs,
      db: 0,
      worker,
      client: inScript ? "lua" : `w${worker}`,
      words: words.split(" "),
    };
    return read(command).map(({ step, key, leaseMs }) => `${worker} ${step} ${key}${leaseMs ? ` ${leaseMs}` : ""}`);
  });
}

test("lock detection reads SET NX PX as an acquire, which is refused until the previous lease has expired", () => {
  expect(
    stepsOf([
      [0, 1, "SET lock:7 a NX PX 500"],
      [100, 2, "set lock:7 b nx px 500"],
      [600, 2, "SET lock:7 b PX 500 NX"],
      [700, 2, "DEL lock:7"],
      [701, 2, "DEL lock:7"],
    ]),
  ).toEqual(["1 granted lock:7 500", "2 refused lock:7", "2 granted lock:7 500", "2 released lock:7"]);
});

test("lock detection reads SETNX followed by EXPIRE as an acquire and its lease", () => {
  expect(
    stepsOf([
      [0, 1, "SETNX job:1 a"],
      [1, 1, "EXPIRE job:1 10"],
      [9_000, 2, "SETNX job:1 b"],
      [10_002, 2, "SETNX job:1 b"],
    ]),
  ).toEqual(["1 granted job:1", "1 extended job:1 10000", "2 refused job:1", "2 granted job:1"]);
});

test("lock detection recognises the acquire, renewal and release inside BullMQ's Lua scripts", () => {
  expect(
    stepsOf([
      [0, 1, "SET bull:mail:3:lock t1 PX 30000", "script"],
      [15_000, 1, "SET bull:mail:3:lock t1 PX 30000", "script"],
      [16_000, 1, "DEL bull:mail:3:lock", "script"],
    ]),
  ).toEqual(["1 granted bull:mail:3:lock 30000", "1 extended bull:mail:3:lock 30000", "1 released bull:mail:3:lock"]);
});

test("lock detection ignores cache writes with an expiry, and a script's writes without one", () => {
  expect(
    stepsOf([
      [0, 1, "SET user:7 {} EX 60"],
      [1, 1, "SETEX page:1 60 html"],
      [2, 1, "SET counter 5", "script"],
      [3, 1, "DEL user:7"],
    ]),
  ).toEqual([]);
});

test("lock detection records both the sender and the holder when a worker deletes another worker's lock", () => {
  const read = createLockOperationDetector();
  const send = (worker: number, words: string) =>
    read({ serverMs: 0, db: 0, worker, client: `w${worker}`, words: words.split(" ") });
  send(1, "SET lock a NX PX 500");
  const released = { step: "released", key: "lock", token: "a", worker: 2, holder: 1 };
  expect(send(2, "DEL lock")).toEqual([{ ...released, checked: false }]);
});

test("lock detection counts a script that reads a lock before deleting it as an owner-checked release", () => {
  const read = createLockOperationDetector();
  const send = (inScript: boolean, words: string) =>
    read({ serverMs: 0, db: 0, worker: 1, client: inScript ? "lua" : "w1", words: words.split(" ") });
  send(false, "SET lock a NX PX 500");
  send(false, "EVAL script 1 lock a");
  send(true, "GET lock");
  expect(send(true, "DEL lock")).toMatchObject([{ step: "released", checked: true }]);
});

test("lock detection stops tracking a key that is incremented, and ignores a script that fills a cache without reading it", () => {
  expect(
    stepsOf([
      [0, 1, "SET hits:7 0 NX PX 1000"],
      [1, 1, "INCR hits:7"],
      [2, 2, "PEXPIRE hits:7 1000"],
      [3, 1, "GET generation", "script"],
      [4, 1, "SET price 5 EX 600", "script"],
    ]),
  ).toEqual(["1 granted hits:7 1000"]);
});

test.each([
  ["SET lock b XX PX 900", ["1 granted lock 900"]],
  ["SET lock a KEEPTTL", ["1 extended lock 400"]],
  ["SET lock a PX 0", []],
  ["GETEX lock PX 900", ["1 extended lock 900"]],
  ["PEXPIRE lock 900 NX", []],
  ["PEXPIRE lock 0", ["1 released lock"]],
  ["PERSIST lock", ["1 extended lock"]],
  ["DELIFEQ lock b", []],
  ["DELEX lock IFEQ a", ["1 released lock"]],
  ["UNLINK other lock", ["1 released lock"]],
  ["SET other:lock a XX PX 900", []],
])("lock detection follows Redis's semantics for %s while a lock is held", (words, steps) => {
  const [, ...after] = stepsOf([
    [0, 1, "SET lock a NX PX 500"],
    [100, 1, words],
  ]);
  expect(after).toEqual(steps);
});

test("lock detection treats FLUSHALL as freeing a held lock", () => {
  expect(
    stepsOf([
      [0, 1, "SET lock a NX PX 500"],
      [1, 0, "FLUSHALL"],
      [2, 2, "SET lock b NX PX 500"],
    ]),
  ).toEqual(["1 granted lock 500", "2 granted lock 500"]);
});

test.each([
  [["WATCH lock", "GET lock", "MULTI"], true],
  [["WATCH lock", "GET lock"], false],
  [["WATCH lock", "UNWATCH", "MULTI"], false],
])("lock detection counts a DEL after the commands %j as owner-checked: %s", (before, checked) => {
  const read = createLockOperationDetector();
  const send = (words: string) => read({ serverMs: 0, db: 0, worker: 1, client: "w1", words: words.split(" ") });
  for (const words of ["SET lock a NX PX 500", ...before]) send(words);
  expect(send("DEL lock")).toMatchObject([{ step: "released", checked }]);
});

test("after a command with an unknown effect on a lock's key, lock detection ignores that key until it is deleted", () => {
  expect(
    stepsOf([
      [0, 1, "SET lock a NX PX 500"],
      [1, 1, "APPEND lock b"],
      [2, 2, "SET lock c NX PX 500"],
      [3, 1, "DEL lock"],
      [4, 2, "SET lock c NX PX 500"],
    ]),
  ).toEqual(["1 granted lock 500", "2 granted lock 500"]);
});

test.each([
  [1, 0],
  [2, 1],
])(
  "a late release ends a worker's hold on a lock only if that worker sent it (sent by worker %i: worker 1 holds %i locks)",
  (worker, locks) => {
    const activity = new Activity(() => 0, new Set(["lock"]));
    activity.noteLockStep({ step: "granted", key: "lock", worker: 1 }, 1);
    activity.noteLockStep({ step: "too late", key: "lock", worker }, 1);
    expect(activity.heldLocks()).toHaveLength(locks);
  },
);
