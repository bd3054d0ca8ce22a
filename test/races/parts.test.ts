import { beforeAll, expect, test } from "vitest";
import { loadSqlParser } from "../../harness/postgres/parser.ts";
import { findFieldsWrittenByGets, summariseChanges } from "../../harness/races/recorded/changes.ts";
import {
  DistinctRequests,
  describeOriginalTestRequest,
  readGraphQlOperation,
  SIZE_LIMITS,
} from "../../harness/races/recorded/distinct.ts";
import {
  LastSuccessTracker,
  MAX_KEPT_REQUESTS_PER_ROUTE,
  MAX_TRACKED_URLS,
} from "../../harness/races/recorded/last-successes.ts";
import { RouteNames } from "../../harness/races/recorded/route-names.ts";
import { analyzeDataAccess, findLastWriteOrCommit, hasReadWriteConflict } from "../../harness/service/data/access.ts";
import { parseJsonLossless } from "../../harness/service/data/exact-json.ts";
import { TrafficProxy } from "../../harness/service/host/traffic.ts";
import { createClient } from "../../harness/service/scenario/client.ts";

beforeAll(loadSqlParser);

test("a scenario's HTTP client sends stored cookies by path until they expire, along with its configured cookies", async () => {
  const given = [
    ["a=1; Path=/; Secure; Domain=shop.example", "a=2; Path=/admin", "b=2"],
    ["b=; Max-Age=0", "a=; Path=/old; Max-Age=0"],
    [],
    [],
  ];
  const sent = [];
  const send = async (_, { headers }) => {
    sent.push(headers.get("cookie"));
    return new Response(null, { headers: given.shift().map((cookie) => ["set-cookie", cookie]) });
  };
  const client = createClient(send, { headers: { cookie: "l=en" } });
  for (const path of ["/1", "/2", "/3", "/admin"]) await client(path);
  expect(sent).toEqual(["l=en", "l=en; a=1; b=2", "l=en; a=1", "l=en; a=2; a=1"]);
});

test.each([
  ["update a set n = 1", 'select from b join public."a" on true', true],
  ["with gone as (delete from a returning *) select 1", "select from a", true],
  ["update a set n = 1", "update b set n = 1", false],
  ["select from a", "select from a", false],
  ["insert into child values (1)", "delete from a", true],
  ["insert into triggered values (1)", "select from a", true],
  ["select from a_view", "update a set n = 1", true],
  ["select own_function()", "select from a", true],
  ["select now()", "update a set n = 1", false],
  ["select pg_try_advisory_lock(1)", "select pg_advisory_xact_lock(1)", true],
  ["select pg_try_advisory_lock(1)", "select from a", false],
  ["call anything()", "select from a", true],
  [["SET", "cart:1", "x"], ["GET", "cart:2"], true],
  [["SET", "cart:1", "x"], ["GET", "user:1"], false],
  [["EVALSHA", "f00", "0"], ["GET", "user:1"], true],
  [["EVALSHA", "f00", "0"], "select from a", false],
])("the commands %j and %j have a read-write conflict: %s", (first, second, mayRace) => {
  const catalog = {
    tables: { child: { links: { a_id: { table: "a" } } } },
    opaque: ["triggered", "a_view", "own_function"],
  };
  const [one, other] = [first, second].map((sent) =>
    analyzeDataAccess(Array.isArray(sent) ? { words: sent } : { sql: sent }, catalog),
  );
  expect([hasReadWriteConflict(one, other), hasReadWriteConflict(other, one)]).toEqual([mayRace, mayRace]);
});

test("a route's name replaces ids and data values with placeholders, and a GraphQL request is named after its operation", () => {
  const routes = new RouteNames();
  expect(routes.name("PUT", "/api/v1/posts/my-title/likes/7?x=1", (part) => part === "my-title")).toBe(
    "PUT /api/v1/posts/{}/likes/{}",
  );
  routes.name("POST", "/auth/email/register", (part) => part === "email");
  expect(routes.name("POST", "/auth/email/login")).toBe("POST /auth/email/login");
  routes.name("GET", "/api/v1/posts/my-title", (part) => part === "my-title");
  expect(routes.name("DELETE", "/api/v1/posts/my-title/comments/7")).toBe("DELETE /api/v1/posts/{}/comments/{}");
  expect(routes.name("POST", "/api/v1/posts/import")).toBe("POST /api/v1/posts/import");
  expect(
    readGraphQlOperation(Buffer.from(JSON.stringify({ query: "mutation M($id: ID) { x: like(id: $id) { id } }" }))),
  ).toBe("like");
});

const makeExchange = (route, more) => ({
  route,
  method: "POST",
  status: 200,
  writes: [],
  statements: more?.writes ?? [],
  place: {},
  body: Buffer.of(),
  ...more,
});

test.each([
  [SIZE_LIMITS.requests, 0],
  [SIZE_LIMITS.allBodiesBytes / SIZE_LIMITS.bodyBytes, SIZE_LIMITS.bodyBytes],
])(
  "if the user's tests send ten times more requests than can be stored, %i are kept for race testing, and the others are listed as not tested",
  (most, length) => {
    const requests = new DistinctRequests();
    for (let index = 0; index < 10 * most; index++)
      requests.add(makeExchange(`POST /${index}`, { body: { length } }), { fields: ["orders"], rows: [] });
    expect([requests.kept.length, requests.leftOut.size]).toEqual([most, 9 * most]);
  },
);

test.each([
  [[201, 201, 201, 409, 409], [2]],
  [[201, 409], []],
  [[201, 201], []],
  [
    Array(10 * MAX_KEPT_REQUESTS_PER_ROUTE)
      .fill([201, 201, 400])
      .flat(),
    [1, 4, 7, 10, 13],
  ],
])(
  "a recorded request that succeeded just before its route began to reject requests is also tested for races, unless it was the route's first (%#)",
  (statuses, chosen) => {
    const last = new LastSuccessTracker();
    const book = (more) => makeExchange("POST /{}/book", { url: "/7/book", writes: ["INSERT"], ...more });
    for (let id = 0; id < 10 * MAX_TRACKED_URLS; id++) last.note(book({ url: `/other${id}/book` }));
    const bookings = statuses.map((status, checkpoint) => book({ status, checkpoint }));
    for (const booking of bookings) last.note(booking);
    expect(last.listAdditional([bookings[0]]).map(({ checkpoint }) => checkpoint)).toEqual(chosen);
  },
);

test.each([
  ["an error in its body", { writes: ["INSERT"] }, { error: { code: -32_000 } }, [1]],
  ["the same reads and no write", { writes: [], statements: ["SELECT seats"] }, "<p>Sold out</p>", [1]],
  ["other reads", { writes: [], statements: ["SELECT prices"] }, { result: 3 }, []],
])(
  "when choosing recorded requests to test for races, a 200 response counts as a rejection if it has an error or lacks the usual write (%s)",
  (_, third, answer, chosen) => {
    const last = new LastSuccessTracker();
    const common = { url: "/rpc", writes: ["INSERT"], statements: ["INSERT", "SELECT seats"] };
    const calls = [{}, {}, third].map((more, checkpoint) =>
      makeExchange("POST /rpc", { ...common, checkpoint, ...more }),
    );
    for (const call of calls) last.note(call, call === calls[2] ? answer : {});
    expect(last.listAdditional([calls[0]]).map(({ checkpoint }) => checkpoint)).toEqual(chosen);
  },
);

test("recorded requests to one route are merged only if they run the same SQL, and each variant names its original request", () => {
  const requests = new DistinctRequests();
  const send = (url, statements, fields = ["jars.count"]) => {
    const place = { inRoute: ++sent, inTests: 10 + sent };
    const exchange = makeExchange("POST /jars/{}", { url, statements, writes: ["UPDATE"], place });
    if (!requests.isKnown(exchange)) requests.add(exchange, { fields, rows: [] });
  };
  let sent = 0;
  send("/jars/fill", ["UPDATE"]);
  send("/jars/fill", ["UPDATE"]);
  send("/jars/empty", ["SELECT", "UPDATE"]);
  send("/jars/fill", ["POLL", "UPDATE"]);
  requests.background.add("POLL");
  expect(requests.listDistinct().map((request) => [request.name, describeOriginalTestRequest(request)])).toEqual([
    ["POST /jars/{}", undefined],
    ["POST /jars/{} (request 3)", "It is request 13 of the tests: POST /jars/empty, which changes jars.count."],
  ]);
  for (let index = 0; index < 10 * SIZE_LIMITS.variants; index++) send("/jars/fill", [`SELECT ${index}`, "UPDATE"]);
  expect([requests.kept.length, ...requests.leftOut.keys()]).toEqual([
    1 + SIZE_LIMITS.variants,
    "POST /jars/{} (further requests)",
  ]);
});

test.each([
  [
    "[9007199254740991, 9007199254740993, -5000000000000000000]",
    [9007199254740991, "9007199254740993", "-5000000000000000000"],
  ],
  ["[0.10000000000000000001, 1.50000000000000000000, 0.30000000000000004]", ["0.10000000000000000001", 1.5, 0.1 + 0.2]],
  [String.raw`["\"9007199254740993", 1${"0".repeat(160)}1]`, ['"9007199254740993', `1${"0".repeat(160)}1`]],
])("parseJsonLossless never rounds a number (%#)", (json, values) => {
  expect(parseJsonLossless(json)).toEqual(values);
});

test("a recorded request that calls a SQL function is checked for writes each time, even if it changed nothing the first time", () => {
  const requests = new DistinctRequests();
  const call = (mayHideWrites) => makeExchange(`POST /${mayHideWrites}`, { statements: ["SELECT"], mayHideWrites });
  for (const exchange of [call(true), call(false)]) requests.add(exchange, { fields: [], rows: [] });
  expect([requests.isKnown(call(true)), requests.isKnown(call(false))]).toEqual([false, true]);
});

test("a route whose recorded requests all failed is listed as rejected", () => {
  const requests = new DistinctRequests();
  for (const route of ["PUT /user", "POST /tags"])
    requests.add(makeExchange(route, { status: 500 }), { fields: [], rows: [] });
  requests.add(makeExchange("POST /tags"), { fields: ["tags"], rows: [] });
  expect(requests.listRefused()).toEqual(["PUT /user"]);
});

test("of a route's many recorded requests that overlapped other requests, only the first few and any with a new kind of write are sent again", () => {
  const requests = new DistinctRequests();
  for (let index = 0; index < 10 * SIZE_LIMITS.overlapped; index++)
    requests.addOverlapped(makeExchange("POST /rpc", { index, writes: [index === 99 ? "DELETE a" : "UPDATE a"] }));
  expect(requests.overlapped.map(({ index }) => index)).toEqual([0, 1, 2, 99]);
});

test("a recorded request that only updates a last-used timestamp counts as changing nothing, and a field is ignored only if most GET routes write it", () => {
  const changes = { tokens: { key: "id", before: [{ id: 1, at: "2026-01-01" }], rows: [{ id: 1, at: "2026-01-02" }] } };
  expect(summariseChanges(changes, Date.parse("2026-01-03"))).toEqual({ fields: [], rows: [] });
  expect(summariseChanges(changes, Date.parse("2026-01-01"))).toEqual({ fields: ["tokens.at"], rows: ["tokens 1"] });
  expect(findFieldsWrittenByGets([["log", "links.used"], ["log"]])).toEqual(["log"]);
});

test("a request's work counts as complete at the commit of its last write to a table that is not ignored", () => {
  const write = (table, isInTransaction = true) => ({
    reads: [],
    writes: table ? [`table:${table}`] : [],
    isWrite: true,
    isInTransaction,
  });
  const findEnd = (...commands) => commands.indexOf(findLastWriteOrCommit(commands, ["log"]));
  const commit = () => write(undefined, false);
  expect(findEnd(write("orders"), write("log"), commit(), write("log"), commit(), commit())).toBe(2);
  expect(findEnd(write("orders", false), commit())).toBe(0);
  expect(findEnd(write("log"), commit())).toBe(-1);
});

test("a chunked HTTP request to a stub counts as waiting for a response only after its last chunk", () => {
  const traffic = new TrafficProxy();
  const wire = { receive() {}, finished() {}, lost() {} };
  const link = traffic.intercept({ name: "server-1", group: "server" }, () => wire, { host: "apm.example" })(wire);
  const packets = ["POST /events HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n", "2\r\n{}\r\n", "0\r\n\r\n"];
  const waits = packets.map((text) => {
    link.receive(Buffer.from(text));
    return traffic.hasPendingCommand();
  });
  expect(waits).toEqual([false, false, true]);
});
