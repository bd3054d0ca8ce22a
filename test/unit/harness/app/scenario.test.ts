import { expect, test } from "vitest";
import { createClient } from "../../../../harness/app/scenario/client.ts";
import { findDifferences, learnNoise } from "../../../../harness/app/scenario/compare.ts";
import {
  adviseOnCounter,
  describeTries,
  explainComparison,
  hasOnlyRepeatedCalls,
  listOrdersOfPair,
  listOrdersOfTries,
} from "../../../../harness/app/scenario/judge.ts";

const outcome = (tables, more = {}) => ({
  answers: [],
  tables: Object.fromEntries(
    Object.entries(tables).map(([name, rows]) => [name, { source: "rows", rows, ...more[name] }]),
  ),
});
const diff = (seen, references, ignored = []) =>
  findDifferences(seen, references[0], { noise: learnNoise([references]), ignored }).map(
    ({ isExtra, text }) => `${isExtra ? "+" : "-"} ${text}`,
  );
const answer = (action, status, isBusy = false) => ({ action, status, isBusy, body: null });

test("a field that differs between references is noise, but its neighbours and its null are not", () => {
  const run = (at, sum = 4) => outcome({ orders: [{ data: { at, sum } }] });
  expect(diff(run(3), [run(1), run(2)])).toEqual([]);
  expect(diff(run(3, 5), [run(1), run(2)])).toEqual(["- data={at: *, sum: 4}", "+ data={at: *, sum: 5}"]);
  expect(diff(run(null), [run(1), run(2)])).toHaveLength(2);
});

test("noise is masked by column, not by name, and rows are a multiset", () => {
  const run = (id, ...codes) => outcome({ a: [{ id }], b: codes.map((code) => ({ id: code })) });
  expect(diff(run(9, "y", "x"), [run(1, "x", "y"), run(2, "x", "y")])).toEqual([]);
  expect(diff(run(9, "x", "x"), [run(1, "x"), run(2, "x")])).toEqual(['+ id="x"']);
  expect(diff(run(9, "x", "x"), [run(1, "x"), run(2, "x")], ["b"])).toEqual([]);
});

test.each([
  ["a foreign key", { orders: { links: { user: { table: "users", column: "id" } } } }],
  ["a copy of a random key", { users: { key: "id" } }],
])("%s stands for its row", (_, schema) => {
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

test("only a request that was told to come again may count as never sent", () => {
  const list = (second) => listOrdersOfPair([answer("a", 200), second]).map(({ actions }) => actions.join(""));
  expect(list(answer("b", 500))).toEqual(["ab", "ba"]);
  expect(list(answer("b", 409, true))).toEqual(["ab", "ba", "a"]);
});

test.each([
  [[200], [1]],
  [
    [0, 200],
    [1, 2],
  ],
  [
    [500, 500],
    [0, 1, 2],
  ],
])("tries with the statuses %j may be %j calls", (statuses, counts) => {
  expect(listOrdersOfTries(statuses.map((status) => answer("a", status))).map(({ actions }) => actions.length)).toEqual(
    counts,
  );
});

test.each([
  [[201], "a got 201. So it must have happened once, but"],
  [[0, 200], "a got no answer, then 200. So it must have happened once or twice, but"],
  [[500, 409], "a got 500, then 409. So it must have happened not at all, once or twice, but"],
])("a finding says how often an action with the statuses %j may have happened", (statuses, start) => {
  expect(describeTries(statuses.map((status) => answer("a", status)))).toContain(start);
});

test("a table that has only grown may be a log, and only an extra call is a repeated one", () => {
  const compare = (source, isExtra) => ({
    order: { actions: ["a"] },
    reference: outcome({ t: [{}] }),
    differences: [{ table: "t", source, text: "", isExtra }],
  });
  expect(explainComparison(compare("rows", true)).at(-1)).toContain('ignore: ["t"]');
  expect(explainComparison(compare("rows", false)).join()).not.toContain("ignore");
  expect([compare("calls", true), compare("calls", false), compare("rows", true)].map(hasOnlyRepeatedCalls)).toEqual([
    true,
    false,
    false,
  ]);
});

test("a client keeps its cookies until they expire", async () => {
  const given = [["a=1; Path=/", "b=2"], ["a=; Max-Age=0"], []];
  const sent = [];
  const client = createClient(async (_, { headers }) => {
    sent.push(headers.get("cookie"));
    return new Response(null, { headers: given.shift().map((cookie) => ["set-cookie", cookie]) });
  });
  for (const path of ["/1", "/2", "/3"]) await client(path);
  expect(sent).toEqual([null, "a=1; b=2", "b=2"]);
});

test("a column that has only counted the further tries is proposed for ignore", () => {
  const run = (attempts, state = "done") => outcome({ refunds: [{ state, attempts }] });
  const advise = (seen) => adviseOnCounter(seen, run(1), { noise: new Set(), ignored: [] });
  expect(advise(run(2))).toEqual([expect.stringContaining('ignore: ["refunds.attempts"]')]);
  expect([run(0), run(31), run(2, "pending")].flatMap(advise)).toEqual([]);
});
