import { expect, test } from "vitest";
import { StatementProfiler } from "../../harness/jobs/infer/claims.ts";
import { chooseEffectMatcher, learnJobNames } from "../../harness/jobs/infer/job-names.ts";
import { findJobWrites, matchesWrite } from "../../harness/jobs/infer/job-writes.ts";
import { createLockOperationDetector } from "../../harness/jobs/infer/lock-traffic.ts";
import { StoredPayloads } from "../../harness/jobs/infer/payloads.ts";
import { findCronClaimWrites } from "../../harness/jobs/infer/tick-profile.ts";
import { createJobCommandLog } from "../../harness/jobs/outages/job-trail.ts";
import { kindOf, readCommands } from "../../harness/jobs/record/redis-commands.ts";
import { createStatementReader } from "../../harness/jobs/record/statements.ts";
import { parseEvents } from "../../harness/service/record/events.ts";
import { roundOf } from "./story.ts";

const request = (line, more = {}) => ({ commands: readCommands([line.split(" ")], 1), worker: 1, texts: [], ...more });
const statement = (sql, tag, more = {}, read = createStatementReader()) =>
  read({ statements: [{ sql, values: [] }], tags: [tag], rows: [], isInTransaction: false, ...more });

test.each([
  ["lpush jobs blob", ["jobs", "blob"], true],
  ["ZADD jobs 5 blob", ["blob"], true],
  ["HSET job:1 data blob", ["blob"], true],
  ["LPUSH jobs blob", ["none"], false],
  ["XADD jobs * order blob", ["jobs"], false],
  ["XGROUP CREATE jobs all 0-0", ["0-0"], false],
  ["HSET job:1 error ", [""], false],
])(
  "after the write %s, the Redis reply %j is recognised as containing a job's payload: %s",
  (line, texts, expected) => {
    const payloads = new StoredPayloads();
    payloads.note(line.split(" "));
    expect(payloads.isInReply({ texts })).toBe(expected);
  },
);

test("a job's payload is recognised in a truncated Redis reply", () => {
  const payloads = new StoredPayloads();
  payloads.note(["RPUSH", "jobs", "x".repeat(5_000)]);
  expect(payloads.isInReply({ texts: ["x".repeat(1_000)] })).toBe(true);
});

test.each([
  [2, 4, 1],
  [2, 5, 0],
  [1, 1, 0],
  [9, 0, 0],
])(
  "a Redis write becomes the trigger for a worker kill only if enough jobs send it (%i times in %i jobs: %i triggers)",
  (times, jobs, kills) => {
    expect(findJobWrites(Array(times).fill(request("INCR sent")), jobs)).toHaveLength(kills);
  },
);

test("a fault trigger for one stage of a multi-stage job matches only that stage's successful Redis write", () => {
  const writes = ["ann", "bob", "cat"].flatMap((name, index) =>
    ["fetch", "render"].map((state) =>
      request(`HSET job:${index} state ${state} ${state}-by-${name} t1`, { worker: 2 }),
    ),
  );
  const [, render] = findJobWrites(writes, 3);
  expect(render).toEqual({ kind: "HSET job:*", name: "HSET job:* (stage 2)", stage: ["render"], workers: [2] });
  const sent = [writes[1], writes[0], { ...writes[1], value: "null" }, request("SET job:1 render")];
  expect(sent.map((one) => matchesWrite(one, render))).toEqual([true, false, false, false]);
});

const TAKE = "UPDATE jobs SET taken = true RETURNING id";

test("a SQL poll that starts matching rows once jobs arrive is recognised as the dequeue, but a heartbeat update is not", () => {
  const profiler = new StatementProfiler();
  const [take, beat] = [
    statement(TAKE, "UPDATE 1", { rows: [["7"]] }),
    statement("UPDATE workers SET seen = now()", "UPDATE 1"),
  ];
  const pay = statement("INSERT INTO paid VALUES (7)", "INSERT 0 1");
  const others = [
    statement("SELECT n FROM rates", "SELECT 1", { rows: [["1"]] }),
    statement("DELETE FROM carts", "DELETE 0"),
  ];
  for (const one of [statement(TAKE, "UPDATE 0"), beat]) profiler.note(one, false);
  for (const one of [take, beat, pay, ...others]) profiler.note(one, true);
  expect(profiler.writes).toEqual([take, pay]);
  expect(profiler.guessTakes()).toEqual(new Map([[kindOf(take), true]]));
  const writes = [{ kind: kindOf(pay) }];
  expect(profiler.findClaims(new Map([[kindOf(take), false]]), writes)).toMatchObject({
    kinds: new Set([take, pay].map(kindOf)),
    isQueue: true,
  });
  expect(profiler.findClaims(new Map(), writes)).toEqual({
    kinds: new Set([kindOf(pay)]),
    isQueue: false,
  });
  expect(profiler.findClaims(new Map([["LPOP jobs", true]]), [])).toBeUndefined();
});

test("a SQL dequeue inside a transaction is attributed to the COMMIT", () => {
  const [profiler, read] = [new StatementProfiler(), createStatementReader()];
  profiler.note(statement(TAKE, "UPDATE 0"), false);
  profiler.note(statement(TAKE, "UPDATE 1", { isInTransaction: true }, read), true);
  const commit = statement("COMMIT", "COMMIT", {}, read);
  profiler.note(commit, true);
  expect([profiler.writes, [...profiler.guessTakes()]]).toEqual([[commit], [[kindOf(commit), false]]]);
});

test("the commands attributed to a cron run are the successful writes during its period", () => {
  const log = createJobCommandLog();
  const lines = ["LPUSH jobs early", "LPUSH jobs a", "GET rate", "SET tick a NX", "RPOP jobs", "LPUSH jobs late"];
  for (const [atNs, line] of lines.entries())
    log.note(request(line, { atNs, value: line.endsWith("NX") ? "null" : 1 }));
  expect(log.listWrites({ job: "noon" }, 1, 4, ({ atNs }) => atNs === 4)).toMatchObject([
    { job: "noon", detail: { command: "LPUSH", gets: false } },
    { job: "noon", detail: { command: "RPOP", gets: true } },
  ]);
});

test("the Redis write that claims a cron run is looked for only among the writes of the worker that ran the job", () => {
  const writes = [1, 2].map((worker) => request("INCR tick", { worker, atNs: worker, value: worker }));
  expect(findCronClaimWrites(writes, 0, { atNs: 9, worker: 2 })).toMatchObject([{ worker: 2 }]);
});

test.each([
  ["SET lock:a 1", 1],
  ["INCR lock:a", 0],
  ["HSET lock:a owner 1", 0],
])("the Redis command %s is detected as %i lock operations", (line, locks) => {
  expect(
    createLockOperationDetector()({ serverMs: 0, db: 0, worker: 1, client: "c", words: line.split(" ") }),
  ).toHaveLength(locks);
});

test.each([
  [
    `
      3 1 does start
      4 1 does stop`,
    true,
  ],
  ["3 1 does v3", true],
  ["3 1 does 3", false],
])(
  "extra side effects in the fault-free run disable matching to jobs by name only if they look like job names ('%s', by name: %s)",
  (more, expected) => {
    const [plan, events] = [
      { work: {} },
      parseEvents(
        roundOf(
          1,
          `
            0 0 adds 1
            0 0 adds 2
            1 1 does 1
            2 1 does 2
            ${more}`,
        ).events,
      ),
    ];
    expect(chooseEffectMatcher(plan, learnJobNames(plan, events), events, new Set()).isByName).toBe(expected);
  },
);
