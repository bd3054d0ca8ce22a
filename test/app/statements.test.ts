import { expect, test } from "vitest";
import { createJobCommandLog } from "../../harness/jobs/outages/job-trail.ts";
import { createStatementReader } from "../../harness/jobs/record/statements.ts";
import { encode, encodeStartup, int32 } from "../../harness/postgres/protocol.ts";
import { watchStatements } from "../../harness/postgres/statement-watch.ts";

const batch = (sql: string, tag: string, { values = [], ...more } = {}) => ({
  statements: [{ sql, values }],
  tags: [tag],
  rows: [],
  hasFailed: false,
  isInTransaction: false,
  ...more,
});

test.each([
  ["UPDATE 1", "COMMIT", { commands: [{ name: "COMMIT", keys: ["jobs"] }], isCommitted: true }],
  ["UPDATE 1", "ROLLBACK", undefined],
  ["UPDATE 0", "COMMIT", undefined],
])(
  "a SQL transaction counts as a committed write only if it changed rows and committed (%s, then %s)",
  (tag, end, expected) => {
    const read = createStatementReader();
    expect(read(batch("UPDATE jobs SET taken = true", tag, { isInTransaction: true })).isCommitted).toBe(false);
    expect({ end: read(batch("COMMIT", end)) }).toMatchObject({ end: expected });
  },
);

test.each([
  ["WITH next AS (SELECT id FROM jobs) UPDATE jobs SET n = EXTRACT(epoch FROM age) FROM next", "jobs", "moves"],
  ['SELECT * FROM "public"."jobs" FOR UPDATE SKIP LOCKED', "jobs", "reads"],
  ["SELECT * FROM claim_job($1)", "claim_job", "moves"],
])("the SQL statement %s is attributed to the table or function %s, and classified as '%s'", (sql, table, does) => {
  expect(createStatementReader()(batch(sql, "SELECT 0")).commands).toMatchObject([{ keys: [table], does }]);
});

test("a job's SQL statements are traced through its row id, even if that id equals another job's number", () => {
  const [read, trail] = [createStatementReader(), createJobCommandLog()];
  const note = (atNs, answered) => trail.note({ ...read(answered), atNs, worker: 1, incarnation: 1 });
  for (const job of [1, 2, 3, 4]) {
    const id = `${job + 1}`;
    note(10 * job, batch("UPDATE jobs SET taken = 1 RETURNING *", "UPDATE 1", { rows: [[id, `{"n":${job}}`, "1"]] }));
    if (job < 4) note(10 * job + 2, batch("DELETE FROM jobs WHERE id = $1", "DELETE 1", { values: [id] }));
  }
  const effects = [1, 2, 3].map((job) => ({ job: `${job}`, worker: 1, atNs: 10 * job + 1 }));
  expect(trail.undone(effects)).toEqual(["4"]);
  expect(trail.follow([{ job: "2" }], effects)).toMatchObject([
    { atNs: 20, detail: { command: "UPDATE", gets: true, keys: ["jobs"] } },
    { atNs: 22, detail: { command: "DELETE", gets: false, does: "removes" } },
  ]);
});

test("the PostgreSQL statement watcher decodes a prepared statement's binary values, and truncates a large row", () => {
  const answers = [];
  const silent = { receive() {}, finished() {}, lost() {} };
  let toClient = silent;
  const accept = (client) => {
    toClient = client;
    return silent;
  };
  const toServer = watchStatements(silent, accept, (answer) => answers.push(answer));
  const int16 = (value: number) => Buffer.from([0, value]);
  const cells = (...all) => Buffer.concat([int16(all.length), ...all.flatMap((one) => [int32(one.length), one])]);
  function exchange(sent: Buffer[], replied: Buffer[]): void {
    toServer.receive(Buffer.concat(sent));
    const reply = Buffer.concat([...replied, encode("Z", Buffer.from("T"))]);
    for (let at = 0; at < reply.length; at += 999) toClient.receive(reply.subarray(at, at + 999));
  }
  exchange([encodeStartup([])], []);
  exchange([encode("P", "s", "SELECT $1", int16(0)), encode("S")], [encode("1")]);
  exchange(
    [encode("B", "", "s", int16(1), int16(1), cells(int32(7)), int16(0)), encode("E", "", int32(0)), encode("S")],
    [encode("2"), encode("D", cells(int32(8), Buffer.alloc(1e5, "x"), int32(9))), encode("C", "SELECT 1")],
  );
  const rows = [["8", expect.stringMatching(/^x+$/), null]];
  expect(answers).toEqual([batch("SELECT $1", "SELECT 1", { values: ["7"], rows, isInTransaction: true })]);
});
