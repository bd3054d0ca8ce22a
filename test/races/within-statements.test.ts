// @module-tag long
// @module-tag build

// Tests races that cannot be forced by pausing between SQL statements, and writes that request recording could miss.
import { expect, test } from "vitest";
import { makeLibrary } from "../fixtures/library/project.ts";
import { FIXED, NO_FAULTS } from "../fixtures/scenario/project.ts";

const FLAGS = [...NO_FAULTS, "--workers", "1"];

test("harness app finds races within one SQL statement and in background work, even if scenarios share server processes", async () => {
  const scenarios = `import * as all from "./scenarios.mjs";
export const { card, cardInOneText } = all;
export const remind = { actions: { remind: ({ client }) => client()("/remind", { method: "POST" }) } };`;
  const { run } = makeLibrary({ "some.mjs": scenarios });
  const { counterexample, further = [], leftOut, said } = await run("--scenario", "some.mjs", ...FLAGS);
  const faults = Object.fromEntries([counterexample, ...further].map((one) => [one?.kind, one?.schedule.faults]));
  expect(faults, said).toEqual({
    "card: card and card": [expect.objectContaining({ isInside: true })],
    "remind: remind and remind": expect.anything(),
  });
  expect(leftOut.join()).toMatch(/contains its own COMMIT \(BEGIN cards/);
  expect((await makeLibrary().play("card", ...FLAGS, ...FIXED)).exitCode).toBe(0);
});

test("harness app finds a race just by sending two requests concurrently, even if pausing between database commands cannot expose it", async () => {
  const { counterexample, said } = await makeLibrary().play("lend", ...FLAGS);
  expect(counterexample?.message ?? said).toContain("stored the same row twice in loans");
  expect(counterexample.schedule.faults).toEqual([]);
});

const makeTests = (steps) => `import pg from "pg";
const db = new pg.Client(process.env.DATABASE_URL);
await db.connect();
for (const step of ${JSON.stringify(steps)}) {
  const [, method, path] = /^(GET|POST) (.*)/.exec(step) ?? [];
  await (method ? fetch(process.env.BASE_URL + path, { method }).then((answer) => answer.text()) : db.query(step));
}
await db.end();`;

const record = (...steps) => makeLibrary({ "tests.mjs": makeTests(steps) }).run("--tests", "node tests.mjs", ...FLAGS);

test("--tests attributes each database write to a tested route or lists it as untested, and does not list read-only routes", async () => {
  const steps = [
    "POST /fines/waive",
    "POST /fines/charge",
    "POST /vote",
    "POST /search",
    "GET /catalog",
    "GET /catalog",
  ];
  const { routes, counterexample, further = [], leftOut, said } = await record(...steps);
  expect(routes?.filter(({ route }) => !route.includes(" + ")) ?? said).toMatchObject([
    { route: "POST /fines/{} (request 2)", grade: "wrong data", detail: expect.stringContaining("members.fines") },
    { route: "POST /vote", grade: "wrong data", detail: expect.stringContaining("left Redis votes at 1 instead of 2") },
    { route: "POST /fines/{}", grade: "held" },
  ]);
  expect([counterexample, ...further].map(({ message }) => message).join()).toContain("POST /fines/charge");
  expect(leftOut.join()).toMatch(/writes that no tested request sent \(INSERT visits #\w+\)/);
  expect(leftOut.join()).not.toContain("/search");
});

test("--tests is UNKNOWN if one route's race does not reproduce, even when all other routes pass", async () => {
  const { exitCode, routes, said } = await record("POST /reserve", "POST /visit", "POST /borrow", "POST /enrol");
  expect(routes?.map(({ grade }) => grade) ?? said).toEqual(["left out", "held", "held", "held"]);
  expect(exitCode).toBe(2);
});

test("--tests finds a race in a table that the user's test suite later drops", async () => {
  const { exitCode, routes } = await record("POST /late", "drop table members");
  expect([exitCode, routes]).toMatchObject([
    1,
    [{ grade: "wrong data", detail: expect.stringContaining("members.fines") }],
  ]);
});
