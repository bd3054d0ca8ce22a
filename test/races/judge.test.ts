import { expect, test } from "vitest";
import { findDifferences } from "../../harness/races/judge/compare.ts";
import { findNondeterminism } from "../../harness/races/judge/drift.ts";
import { explainViolation } from "../../harness/races/judge/harm.ts";
import { dropPeriodicExternalCalls, learnIdleActivity } from "../../harness/races/judge/idle.ts";
import { diffResponseBodies, isViolation, judge } from "../../harness/races/judge/judge.ts";
import { findDuplicateTokens, findVolatileFields, parseTimestampMs } from "../../harness/races/judge/noise.ts";
import {
  countSuccesses,
  isConflictResponse,
  listAllowedRetryExecutions,
  listBackToBackOrders,
  listSequentialOrders,
} from "../../harness/races/judge/orders.ts";

const [NOW, HOUR, DAY] = [Date.parse("2026-01-01T00:00:00Z"), 3_600_000, 86_400_000];
const RULES = { ignored: [], noise: [], allowsRepeats: false, isRecordedRequest: false };
const CALLS = { pay: { source: "calls", host: "pay.example" } };
const outcome = (tables, more = {}) => ({
  answers: [],
  clock: { fromMs: NOW - 10_000, untilMs: NOW },
  tables: Object.fromEntries(
    Object.entries(tables).map(([name, rows]) => [name, { source: "rows", rows, ...more[name] }]),
  ),
});
const diff = (seen, references, ignored = []) =>
  findDifferences(seen, references[0], { noise: findVolatileFields([references]), ignored }).map(
    ({ isExtra, text }) => `${isExtra ? "+" : "-"} ${text}`,
  );
const answer = (action, status, isBusy = false) => ({ action, status, isBusy, body: null });

test("a field that varies between sequential runs is ignored, but a change to null or to a neighbouring field is not", () => {
  const run = (at, sum = 4) => outcome({ orders: [{ data: { at, sum } }] });
  expect(diff(run(3), [run(1), run(2)])).toEqual([]);
  expect(diff(run(3, 5), [run(1), run(2)])).toEqual(["- data={at: *, sum: 4}", "+ data={at: *, sum: 5}"]);
  expect(diff(run(null), [run(1), run(2)])).toHaveLength(2);
});

test("comparing tables ignores row order, counts duplicate rows, and masks a varying column only in its own table", () => {
  const run = (id, ...codes) => outcome({ a: [{ id }], b: codes.map((code) => ({ id: code })) });
  expect(diff(run(9, "y", "x"), [run(1, "x", "y"), run(2, "x", "y")])).toEqual([]);
  expect(diff(run(9, "x", "x"), [run(1, "x"), run(2, "x")])).toEqual(['+ id="x"']);
  expect(diff(run(9, "x", "x"), [run(1, "x"), run(2, "x")], ["b"])).toEqual([]);
});

test.each([
  ["a foreign key", { orders: { links: { user: { table: "users", column: "id" } } } }],
  ["a copy of a random key", { users: { key: "id" } }],
])("when tables are compared, %s is replaced by the row that it refers to", (_, schema) => {
  const run = (seed, owner) =>
    outcome(
      {
        users: ["ann", "bob"].map((name) => ({ id: `${name}-random-id-${seed}`, name })),
        orders: [{ user: `${owner}-random-id-${seed}` }],
      },
      schema,
    );
  const references = [run(1, "ann"), run(2, "ann")];
  expect(diff(run(3, "ann"), references)).toEqual([]);
  expect(diff(run(3, "bob"), references)).toEqual(['- user=users(id=* name="ann")', '+ user=users(id=* name="bob")']);
});

const rule = (seen, outcomes, rules = {}, order = {}) =>
  judge(seen, [{ order: { mode: "serial", actions: ["a"], ...order }, outcomes }], { ...RULES, ...rules });
const explain = (seen, reference, mode = "retried", actions = ["a"]) =>
  explainViolation({ scenario: "default", mode, actions }, seen, rule(seen, [reference]));
const changed = (before, ...rows) => outcome({ t: rows }, { t: { before } });

test("comparing only the changed rows gives the same differences as comparing whole tables", () => {
  const was = { id: 1, n: 0 };
  expect(diff(outcome({}), [changed([was], { id: 1, n: 1 })])).toEqual(["- id=1 n=1", "+ id=1 n=0"]);
  expect(diff(changed([was], { id: 1, n: 2 }), [changed([was], { id: 1, n: 1 })])).toEqual([
    "- id=1 n=1",
    "+ id=1 n=2",
  ]);
  expect(diff(changed([was]), [outcome({})])).toEqual(["- id=1 n=0"]);
});

test("when tables are compared, a row whose only change is a timestamp set to the current time counts as unchanged, even for rows that refer to it", () => {
  const child = { c: { source: "rows", rows: [{ t: 1 }], before: [], links: { t: { table: "t", column: "id" } } } };
  const touch = (ms) => ({
    ...outcome({}),
    tables: { ...changed([{ id: 1, at: 1e9 }], { id: 1, at: ms / 1000 }).tables, ...child },
  });
  const grade = (ms) => rule(touch(ms), [{ ...outcome({}), tables: child }]).grade;
  expect([NOW - 12_000, NOW + 2_000].map(grade)).toEqual(["held", "held"]);
  expect([NOW - 13_000, NOW + 3_000].map(grade)).toEqual(["wrong data", "wrong data"]);
});

test("comparing tables skips generated columns, objects keyed by ids, and ignored fields", () => {
  const run = (row) => outcome({ t: [row] }, { t: { generated: ["id"] } });
  expect(diff(run({ id: 2 }), [run({ id: 1 })])).toEqual([]);
  expect(diff(run({ by: { c: 1 } }), [run({ by: { a: 1 } }), run({ by: { b: 1 } })])).toEqual([]);
  expect(diff(run({ x: 1, j: { k: 1, l: [1] } }), [run({ x: 2, j: { k: 2, l: [1] } })], ["t.x", "t.j.k"])).toEqual([]);
  expect(diff(run({ j: { k: 1, l: [1, 2] } }), [run({ j: { l: [1], k: 2 } })], ["t.j.k"])).toEqual([
    "- j={l: [1]}",
    "+ j={l: [1, 2]}",
  ]);
});

test.each([
  ["2026-01-01", NOW],
  ["2026-01-01T01:00:00.000+01:00", NOW],
  ["2026-01-01 00:00:00", NOW],
  [NOW, NOW],
  [NOW / 1000, NOW],
  [999_999_999, undefined],
  [5e12, undefined],
  ["on 2026-01-01", undefined],
  ["2026-01-01 or so", undefined],
])("parseTimestampMs reads %j as %j", (value, ms) => expect(parseTimestampMs(value)).toBe(ms));

const expiring = (inMs, shiftMs = 0) => ({
  ...outcome({
    plans: [{ until: new Date(NOW + shiftMs + inMs).toISOString() }, { until: "2031-01-01" }, { until: null }],
  }),
  clock: { fromMs: NOW + shiftMs - 10_000, untilMs: NOW + shiftMs },
});

test.each([
  ["the same distance", HOUR, [HOUR, HOUR], "held"],
  ["as much more as a run lasts", HOUR + 12_000, [HOUR, HOUR], "held"],
  ["more than that", HOUR + 13_000, [HOUR, HOUR], "wrong data"],
  ["two past times", -HOUR, [-DAY, -DAY], "held"],
  ["a past time for a future one", -HOUR, [HOUR, HOUR], "wrong data"],
  ["one month for two of unequal length", 31 * DAY, [59 * DAY, 61 * DAY], "wrong data"],
  ["jitter on which the references nearly agree", 50 * DAY, [59 * DAY, 60 * DAY], "held"],
  ["wide jitter", 5 * HOUR, [HOUR, 2 * HOUR], "held"],
])(
  "a stored timestamp is compared with sequential runs by its offset from the current time: %s",
  (_, seenMs, references, grade) => {
    const outcomes = references.map((ms, index) => expiring(ms, 40 * DAY * (index + 1)));
    expect(rule(expiring(seenMs), outcomes).grade).toBe(grade);
    for (const entry of ["plans", "plans.until"])
      expect(rule(expiring(seenMs), outcomes, { ignored: [entry] }).grade).toBe("held");
  },
);

test("a finding shows a wrong timestamp relative to the current time", () => {
  const { data } = rule(expiring(-1), [expiring(3 * DAY), expiring(3 * DAY, DAY)]).nearest;
  expect(data.map(({ text, isExtra }) => [text, isExtra])).toEqual([
    ["until=(now + 3 days)", false],
    ["until=(past)", true],
  ]);
});

test("the sequential orders that a race is compared with may omit a request only if its response asked the client to retry", () => {
  const list = (...pair) => listSequentialOrders(pair, ({ isBusy }) => isBusy).map(({ actions }) => actions.join(""));
  expect(list(answer("a", 200), answer("b", 500))).toEqual(["ab", "ba"]);
  expect(list(answer("a", 200), answer("b", 409, true))).toEqual(["ab", "ba", "a"]);
  expect(list(answer("a", 409, true), answer("b", 409, true))).toEqual(["ab", "ba", "b", "a", ""]);
});

test("in a race, a 4xx response may be explained by the other request's unfinished work, but a 5xx or a missing response may not", () => {
  const list = (status) =>
    listBackToBackOrders([answer("a", status), answer("b", 200)]).map(({ actions }) => actions.join(""));
  expect([410, 200, 500, 0].map(list)).toEqual([["ba"], [], [], []]);
});

test("a retried request may take effect as few times as it succeeded, and as many times as it was sent", () => {
  const tries = [answer("a", 0), answer("a", 200)];
  expect(
    [0, 1, 2].map((successes) => listAllowedRetryExecutions(tries, successes).map(({ actions }) => actions.length)),
  ).toEqual([[0, 1, 2], [1, 2], [2]]);
});

test("a retried request's response counts as a success only if it resembles the successful response in the sequential runs", () => {
  const got = (body, more) => ({ ...answer("a", 200), body, location: "/done", ...more });
  const twice = ["x", "y"].map((id) => ({
    ...outcome({}),
    answers: [got({ id, sum: 1 }), got({ isDuplicate: true })],
  }));
  const count = (...tries) => countSuccesses(tries, twice);
  expect(count(got({ id: "z", sum: -17.5 }))).toBe(1);
  expect(count(got({ errors: ["try again"] }))).toBe(0);
  expect(count(got({ id: "z", sum: 1 }, { location: "/form?error=*" }))).toBe(0);
  expect(count(got({ isDuplicate: true }))).toBe(0);
  expect(count(answer("a", 0), got({ isDuplicate: true }))).toBe(1);
  expect(countSuccesses([answer("a", 410)], [{ ...outcome({}), answers: [answer("a", 410)] }])).toBe(0);
});

test("an extra external call counts as a repeat only if it has the same body, and the ignore option can exclude its host", () => {
  const charges = (...amounts) => outcome({ pay: amounts.map((body) => ({ body })) }, CALLS);
  const grade = (seen, rules = { allowsRepeats: true }) => rule(seen, [charges(100)], rules).grade;
  expect([charges(100), charges(100, 100)].map((seen) => grade(seen))).toEqual(["held", "repeated call"]);
  for (const seen of [charges(100, 200), charges(100, 100, 200), charges()]) expect(grade(seen)).toBe("wrong data");
  expect(grade(charges(100, 100), {})).toBe("wrong data");
  expect(rule(outcome({ t: [{}, {}] }), [outcome({ t: [{}] })], { allowsRepeats: true }).grade).toBe("wrong data");
  for (const host of ["pay.example", "pay.example:443"])
    expect(grade(charges(1, 2), { ignored: ["t", host] })).toBe("held");
  expect(explain(charges(100, 100), charges(100)).join("\n")).toMatch(
    /sent pay once too often.*at-least-once.*ignore: \["pay.example"\]/s,
  );
});

test("a call with another body is called extra, and not a repeat", () => {
  const charges = (...amounts) => outcome({ pay: amounts.map((body) => ({ body })) }, CALLS);
  const title = (...amounts) => explain(charges(...amounts), charges(100), "redelivered")[0];
  expect(title(100, 200)).toMatch(/ sent an extra pay\.$/);
  expect(title(100, 200, 300)).toMatch(/ sent an extra pay twice\.$/);
  expect(title(100, 200, 100)).toMatch(/ sent pay once too often\.$/);
});

test("a follow-up request after a test counts as blocked only if it is rejected although every sequential run accepts it", () => {
  const probed = (status) => ({ ...outcome({}), probe: { answer: answer("a", status), waitedMs: 0 } });
  const grade = (status, ...references) => rule(probed(status), references.map(probed)).grade;
  expect([grade(409, 200), grade(200, 200), grade(409, 410), grade(409, 200, 410)]).toEqual([
    "blocked",
    "held",
    "held",
    "held",
  ]);
  expect(isViolation(rule(probed(0), [probed(200)]))).toBe(true);
});

test.each([
  ["POST /a", [200, 500], [200, 409], "wrong answers", "only an error"],
  ["POST /a", [200, 200], [200, 401], "wrong answers", "wrong answers"],
  ["DELETE /a", [204, 204], [204, 404], "wrong answers", "held"],
  ["POST /a", [201, 201], [201, 200], "wrong answers", "held"],
  ["POST /a", [200, 422], [200, 409], "wrong answers", "held"],
  ["POST /a", [500, 200], [200, 500], "held", "held"],
])(
  "if concurrent requests leave correct data, only some differences in status codes are violations (%s returns %j instead of %j)",
  (action, statuses, serial, chosen, recorded) => {
    const [seen, reference] = [statuses, serial].map((own) => ({
      ...outcome({}),
      answers: own.map((status) => answer(action, status)),
    }));
    const rulings = [false, true].map((isRecordedRequest) =>
      rule(seen, [reference], { isRecordedRequest }, { actions: [action, action], answers: seen.answers }),
    );
    expect(rulings.map(({ grade }) => grade)).toEqual([chosen, recorded]);
    expect(rulings.map(isViolation)).toEqual([chosen, recorded].map((grade) => grade === "wrong answers"));
  },
);

test("a concurrent run is compared with the sequential order that best matches its data and then its status codes, and a different body is only a warning", () => {
  const run = (n, status, body = 1) => ({ ...outcome({ t: [{ n }] }), answers: [{ ...answer("a", status), body }] });
  const against = (...runs) =>
    judge(
      run(1, 200),
      runs.map((own) => ({ order: { actions: ["a"], answers: run(1, 200).answers }, outcomes: [own] })),
      RULES,
    );
  expect(against(run(2, 200), run(1, 201)).grade).toBe("wrong answers");
  const held = against(run(2, 200), run(1, 201), run(1, 200, 2));
  expect([held.grade, ...diffResponseBodies(held).map(({ text }) => text)]).toEqual(["held", "a → 2", "a → 1"]);
  expect(diffResponseBodies(against(run(1, 200, 2), run(1, 200)))).toEqual([]);
});

test("an external call or write counts as background activity only if the idle service makes it in both halves of the time that it is watched", () => {
  const [poll, send] = [{ body: { wait: 1 } }, { body: { text: "hi" } }];
  const at = (beats, once) =>
    outcome(
      {
        pay: [...(once ? [send] : []), ...Array(beats).fill(poll)],
        log: Array(beats).fill({ beats }),
        node: [{ beats, once }],
        orders: Array(once).fill({}),
      },
      CALLS,
    );
  const habits = learnIdleActivity({ ...at(2, 1), idle: { atStart: at(0, 0).tables, atHalf: at(1, 1).tables } });
  expect(habits).toEqual({ calls: ["pay {wait}"], tables: ["log"], fields: ["node.beats"] });
  expect(dropPeriodicExternalCalls(at(2, 1), habits).tables).toEqual({
    ...at(2, 1).tables,
    pay: { ...CALLS.pay, rows: [send] },
  });
  expect(dropPeriodicExternalCalls(at(2, 0), habits).tables).not.toHaveProperty("pay");
});

test("sequential runs count as nondeterministic if they differ in a status, in whether a row changes, or in an updated amount", () => {
  const update = (row) => changed([{ n: 100, token: "a", until: 2e9 }], { n: 110, token: "a", until: 2e9, ...row });
  const drift = (...runs) => findNondeterminism(runs, RULES)?.message;
  expect(drift(update({ token: "b", until: 3e9 }), update({ token: "c", until: 3e9 + 1 }))).toBeUndefined();
  expect(drift(changed([], { n: 1 }), changed([], { n: 2 }))).toBeUndefined();
  expect(drift(update(), update(), outcome({}))).toBe("left different rows (t.n) in two runs");
  expect(drift(update(), update({ n: 120 }))).toBe("left different rows (t.n) in two runs");
  expect(findNondeterminism([update(), update({ n: 120 })], RULES)?.columns).toEqual(["t.n"]);
  expect(findNondeterminism([update(), update({ n: 120 })], { ...RULES, noise: ["t.n"] })).toBeUndefined();
  expect(drift(...[201, 0].map((status) => ({ ...update(), answers: [answer("a", status)] })))).toBe(
    "got 201 in one run, and no answer in another",
  );
  const pointing = (id) => ({
    ...update(),
    tables: { ...update({ n: id }).tables, o: { source: "rows", rows: [{ id }], generated: ["id"] } },
  });
  expect(drift(pointing(7), pointing(8))).toBeUndefined();
});

test("a finding about wrong data begins with what went wrong, and shows only the relevant columns", () => {
  const wide = (left) => outcome({ coupons: [{ code: "ONCE", a: 1, b: 2, c: 3, d: 4, left }] });
  expect(explain(wide(-1), wide(0), "together", ["a", "a"])).toEqual([
    "Two concurrent calls of a left coupons.left at -1 instead of 0.",
    "+ marks this run, and - marks the closest sequential run (a alone):",
    '- coupons: code="ONCE" a=1 left=0',
    '+ coupons: code="ONCE" a=1 left=-1',
  ]);
  const rows = (count) => outcome({ t: Array(count).fill({ n: 1 }) });
  expect(explain(rows(2), rows(1), "together", ["a", "b"])[0]).toBe(
    "Concurrent calls of a and b stored the same row twice in t.",
  );
  expect(explain(rows(0), rows(500))[0]).toBe("After a fault, a left 500 rows too few in t.");
});

test("after a fault, the advice suggests ignoring a table that only gained rows, or a column that counts attempts", () => {
  const run = (attempts, state = "done") => outcome({ refunds: [{ state, attempts }] });
  const advise = (seen, reference = run(1)) =>
    explain(seen, reference).flatMap((line) => /ignore: .*/.exec(line) ?? []);
  expect(advise(run(2))).toEqual(['ignore: ["refunds.attempts"]']);
  expect(advise(run(1), outcome({}))).toEqual(['ignore: ["refunds"]']);
  expect(advise(outcome({}), changed([{ n: 1 }]))).toEqual([]);
  expect([run(0), run(31), run(2, "pending"), outcome({})].flatMap((seen) => advise(seen))).toEqual([]);
});

test.each([true, false])(
  "a repeated external call is blamed on differing idempotency keys only if it sent such keys: %s",
  (hasIdempotencyKeys) => {
    const idempotencyKeys = hasIdempotencyKeys ? ["a", "b"] : undefined;
    const run = (...calls) => outcome({ pay: calls }, { pay: { ...CALLS.pay, idempotencyKeys } });
    const [once, twice] = [run({ cents: 5 }), run({ cents: 5 }, { cents: 5 })];
    const ruling = judge(twice, [{ order: { mode: "serial", actions: ["pay"] }, outcomes: [once, once] }], RULES);
    const text = explainViolation({ scenario: "default", mode: "retried", actions: ["pay"] }, twice, ruling).join();
    expect(text.includes('different idempotency keys: "a" and "b"')).toBe(hasIdempotencyKeys);
  },
);

test("the finding for a request that was interrupted early compares it with a complete call, instead of suggesting that its table be ignored", () => {
  const seen = outcome({ flags: [{ n: 1 }] });
  const references = [outcome({}), outcome({ flags: [{ n: 1 }], events: [{ n: 1 }, { n: 2 }] })].map((one, calls) => ({
    order: { mode: "serial", actions: Array(calls).fill("a") },
    outcomes: [one],
  }));
  const lines = explainViolation({ mode: "retried", actions: ["a"] }, seen, judge(seen, references, RULES));
  expect(lines.at(-1)).toBe("Compared with a complete call, it left 2 rows too few in events.");
});

test("a finding's first line names every table that has a duplicate row", () => {
  const run = (...rows) => outcome({ activity: rows, revisions: rows, words: rows });
  expect(explain(run({ n: 1 }, { n: 1 }), run({ n: 1 }))[0]).toContain("twice in activity, revisions and words.");
});

test.each([
  [{ ok: false }, "wrong answers"],
  [{ success: false }, "wrong answers"],
  [{ error: "used" }, "wrong answers"],
  [{ errors: [{}] }, "wrong answers"],
  [{ ok: true, error: null, errors: [] }, "held"],
])(
  "two successful concurrent requests are a violation if the second one's body reports an error when run sequentially (%j: '%s')",
  (body, grade) => {
    const answers = [answer("a", 200), answer("a", 200)];
    const serial = { ...outcome({}), answers: [answers[0], { ...answers[1], body }] };
    for (const isRecordedRequest of [false, true])
      expect(
        rule({ ...outcome({}), answers }, [serial], { isRecordedRequest }, { actions: ["a", "a"], answers }).grade,
      ).toBe(grade);
  },
);

test("a generated string such as an invoice number is reported if only concurrent requests store it twice, unless it is short or a timestamp", () => {
  const run = (...numbers) => outcome({ invoices: numbers.map((number) => ({ number })) });
  const find = (text, reference = run("INV-0102-1", "INV-0102-2")) =>
    findDuplicateTokens(run(text, text), [reference], new Set(["invoices.number"]));
  expect(find("INV-0101-1")).toEqual(["invoices.number"]);
  expect([find("red"), find("2026-01-01"), find("INV-0101-1", run("INV-0102-1", "INV-0102-1"))]).toEqual([[], [], []]);
});

test.each([
  [
    "a sequence",
    [
      [1, 2],
      [3, 4],
    ],
    [9, 9],
    100,
    "wrong data",
  ],
  [
    "a die",
    [
      [2, 5],
      [3, 4],
    ],
    [6, 6],
    100,
    "held",
  ],
  [
    "an invoice number",
    [
      ["INV-0001", "INV-0002"],
      ["INV-0003", "INV-0004"],
    ],
    ["INV-0009", "INV-0009"],
    100,
    "wrong data",
  ],
  [
    "a token of slow runs",
    [
      ["token-01", "token-02"],
      ["token-03", "token-04"],
    ],
    ["token-09", "token-09"],
    10_000,
    "held",
  ],
])(
  "a value that concurrent requests store twice is a violation only if it is reliably unique in sequential runs: %s",
  (_, serial, raced, tookMs, grade) => {
    const clock = { fromMs: NOW - HOUR, untilMs: NOW + 500 };
    const run = (numbers) => ({ ...outcome({ tickets: numbers.map((number) => ({ number })) }), clock, tookMs });
    const gradeWith = (rules) => rule(run(raced), serial.map(run), rules).grade;
    expect(gradeWith({ isRace: true })).toBe(grade);
    expect([gradeWith({ isRace: false }), gradeWith({ isRace: true, ignored: ["tickets.number"] })]).toEqual([
      "held",
      "held",
    ]);
  },
);

test("a 412 or 422 response counts as a conflict only if a concurrent request succeeded", () => {
  const gives = (status, other) => isConflictResponse(answer("a", status), [answer("a", status), answer("a", other)]);
  expect([gives(412, 200), gives(422, 200), gives(422, 422), gives(400, 200)]).toEqual([true, true, false, false]);
});

test("a 200 response with an error in its body counts as a conflict only if a concurrent request succeeded", () => {
  const [refused, granted] = [{ ...answer("a", 200), body: { errors: ["Taken"] } }, answer("a", 200)];
  expect([granted, refused].map((other) => isConflictResponse(refused, [refused, other]))).toEqual([true, false]);
});

test("a race's finding says so if one of the requests succeeded without storing any of its rows", () => {
  const actions = ["a", "a"];
  const answers = actions.map((action) => answer(action, 201));
  const rows = (count) => ({ ...outcome({ t: Array(count).fill({ n: 1 }) }), answers });
  const ruling = judge(rows(1), [{ order: { mode: "serial", actions, answers }, outcomes: [rows(2)] }], RULES);
  const explainWith = (added) =>
    explainViolation({ mode: "together", actions }, rows(1), ruling, { additions: { a: added } })[0];
  expect(explainWith(["t"])).toBe("Two concurrent calls of a got 201 and 201, but one success stored nothing in t.");
  expect(explainWith(["t", "t"])).toBe("Two concurrent calls of a left 1 row too few in t.");
});

test("a concurrent run is a violation if its database rows differ from those of the sequential run", () => {
  expect(isViolation(rule(outcome({ t: [{ n: 1 }] }), [outcome({ t: [{ n: 2 }] })]))).toBe(true);
});

test.each([
  ["POST /posts/{}/like", ["ok", "ok"], "held"],
  ["POST /graphql followUser (2)", [NOW, NOW + 5], "held"],
  ["POST /posts/{}/likes", [{ id: 1 }, { id: 2 }], "wrong answers"],
  ["POST /seats/{}/book", ["ok", "ok"], "wrong answers"],
  ["POST /favorites/{}/coupon", ["ok", "ok"], "wrong answers"],
])(
  "two concurrent successes instead of one success and a 409 are allowed only for an idempotent action such as a like (%s, bodies %j: '%s')",
  (action, bodies, grade) => {
    const answers = bodies.map((body) => ({ ...answer(action, 200), body }));
    const baseline = { ...outcome({ rows: [{ n: 1 }] }), answers: [answers[0], answer(action, 409)] };
    const baselines = [{ order: { actions: [action, action], answers }, outcomes: [baseline, baseline] }];
    const gradeRows = (rows) =>
      judge({ ...outcome({ rows }), answers }, baselines, { ...RULES, isRecordedRequest: true }).grade;
    expect([gradeRows([{ n: 1 }]), gradeRows([{ n: 2 }])]).toEqual([grade, "wrong data"]);
  },
);
