import { existsSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { makeService, NO_FAULTS } from "../fixtures/scenario/project.ts";

const read = (name) => readFileSync(join(import.meta.dirname, "../fixtures/parallel-tests", name), "utf8");

test("long polls, streams and requests at once pass, and routes that never ran alone are graded", async () => {
  const { run } = makeService({ "server.mjs": read("server.mjs"), "tests.mjs": read("tests.mjs") });
  const { routes, said } = await run("--tests", "node tests.mjs", "--workers", "1", ...NO_FAULTS);
  expect(routes?.map(({ route, grade }) => `${route}: ${grade}`).sort() ?? said).toEqual([
    "POST /add: wrong data",
    "POST /export: left out",
    "POST /meet: left out",
    "POST /order: held",
    "POST /poll: left out",
  ]);
});

const WRITE_THEN_READ = `import { writeFileSync } from "node:fs";
const send = async (route, init) => (await fetch(process.env.BASE_URL + route, init)).text();
const headers = { authorization: "Bearer ann" };
await send("/login", { method: "POST", body: '{"token":"ann"}' });
await send("/add", { method: "POST", headers });
await send("/orders", { headers });
await send("/tags", { headers });
writeFileSync("ended", "");`;

test("a replay ends the tests at its request, and knows the bookkeeping that later ones have shown", async () => {
  const { run, cwd, harness } = makeService({ "tests.mjs": WRITE_THEN_READ });
  const { counterexample } = await run("--tests", "node tests.mjs", "--workers", "1", ...NO_FAULTS);
  expect(counterexample.message).toContain("accounts.cents");
  const { bookkeeping, ...rest } = JSON.parse(
    readFileSync(join(cwd, "harness-results/latest/counterexample.json"), "utf8"),
  );
  const replay = async (stored) => {
    rmSync(join(cwd, "ended"), { force: true });
    writeFileSync(join(cwd, "counterexample.json"), JSON.stringify(stored));
    const { exitCode, stdout } = await harness("replay", "counterexample.json");
    return [exitCode, stdout.includes("left tokens.uses"), existsSync(join(cwd, "ended"))];
  };
  expect(bookkeeping).toEqual(["tokens.uses"]);
  expect(await replay({ ...rest, bookkeeping })).toEqual([1, false, false]);
  expect(await replay(rest)).toEqual([1, false, true]);
});

test("a single-use request is tested, though it changes only a token or a key", async () => {
  const tests = `for (const route of ["/login", "/refresh", "/redeem"])
    await fetch(process.env.BASE_URL + route, { method: "POST", body: '{"token":"ann"}' });`;
  const { routes } = await makeService({ "tests.mjs": tests }).run("--tests", "node tests.mjs", ...NO_FAULTS);
  expect(routes).toMatchObject([
    { route: "POST /refresh", grade: "wrong answers", detail: expect.stringContaining("200 and 401") },
    { route: "POST /login", grade: "held" },
    { route: "POST /redeem", grade: "held" },
  ]);
});

test("the table names the routes for which the time was too short", async () => {
  const { run } = makeService({ "tests.mjs": WRITE_THEN_READ });
  const { exitCode, routes } = await run("--tests", "node tests.mjs", "--workers", "1", "--time", "1s");
  expect([exitCode, routes.map(({ grade }) => grade)]).toEqual([2, ["left out", "left out"]]);
});
