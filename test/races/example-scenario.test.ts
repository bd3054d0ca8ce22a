// @module-tag long
// @module-tag build

import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { makeLibrary } from "../fixtures/library/project.ts";
import { FIXED, NO_FAULTS, VIRTUAL } from "../fixtures/scenario/project.ts";
import { startHarness } from "../support/run-harness.ts";
import { project } from "../support/simulations/project.ts";

async function makeExample() {
  const root = project({}, ["pg"]);
  await startHarness(["init", "scenario"], root);
  const cwd = join(root, "scenario");
  const options = ["--virtual", "--seed", "1", "--cores", "1", "--postgres", "schema.sql"];
  return {
    cwd,
    run: (...more) =>
      startHarness(["app", ...options, "--scenario", "coupon.scenario.mjs", ...more, "--", "node", "server.mjs"], cwd),
    edit: (file, from, to) => writeFileSync(join(cwd, file), readFileSync(join(cwd, file), "utf8").replace(from, to)),
  };
}

test("the example from harness init scenario has a replayable race, and passes with FOR UPDATE", async () => {
  const { cwd, run, edit } = await makeExample();
  const { stdout, exitCode } = await run();
  expect(exitCode).toBe(1);
  expect(stdout).toContain('+ coupons: code="ONCE" uses_left=-1');
  expect((await startHarness(["replay"], cwd)).stdout).toContain('"serializable" is violated in this replay');
  edit("server.mjs", 'WHERE code = $1", [code]', 'WHERE code = $1 FOR UPDATE", [code]');
  const mended = await run("--schedules", "90");
  expect(mended.stdout).toMatch(/✓ serializable\s+✓ atomic/);
  expect(mended.exitCode).toBe(0);
});

test("the example scenario fails as non-atomic when its transaction is removed", async () => {
  const { run, edit } = await makeExample();
  edit("server.mjs", /await db.query\("(BEGIN|COMMIT)"\);/g, "");
  edit("schema.sql", "'ONCE', 1", "'ONCE', 9");
  const { stdout, exitCode } = await run();
  expect(stdout).toContain("✗ atomic");
  expect(exitCode).toBe(1);
});

test("a scenario still finds its race when the service uses diagnostics_channel hooks and replaces the global Response", async () => {
  const { run, edit } = await makeExample();
  edit(
    "server.mjs",
    /$/,
    `
const { subscribe } = process.getBuiltinModule("diagnostics_channel");
Object.defineProperty(global, "Response", { value: class {} });
const { HOSTNAME } = process.env;
subscribe("http.server.request.start", ({ request }) => {
  if (request.isTraced || HOSTNAME !== process.env.HOSTNAME) process.exit(9);
  request.isTraced = true;
});`,
  );
  const { stdout, stderr } = await run("--bail");
  expect(stdout, stderr).toContain("both requests read coupons (server.mjs:23)");
});

test("an error in a scenario's setup is reported with its source line and the failed request", async () => {
  const { run, edit } = await makeExample();
  edit(
    "coupon.scenario.mjs",
    'await ann("/login", { method: "POST", json: { name: "ann" } })',
    'await (await ann("/login")).json()',
  );
  const { stderr, exitCode } = await run();
  expect(stderr).toMatch(/coupon\.scenario\.mjs:6.*GET \/login got 500/s);
  expect(exitCode).toBe(64);
});

test("a race inside an autocommit SQL statement is found by pausing before its commit, and replays", async () => {
  const { play, harness } = makeLibrary();
  const { counterexample, said } = await play("boundCard", ...VIRTUAL, ...NO_FAULTS, "--bail");
  expect(counterexample?.message ?? said).toContain("left cards.number at 1 instead of 2");
  expect(counterexample.schedule.faults).toMatchObject([{ isInside: true }]);
  expect((await harness("replay")).exitCode).toBe(1);
  expect((await play("card", ...VIRTUAL, ...NO_FAULTS, ...FIXED)).exitCode).toBe(0);
});

test("a race in code that two routes share is one finding, and a copy of that code is a second, even if all use the same query helper", async () => {
  const { counterexample, further = [], said } = await makeLibrary().play("fines", ...VIRTUAL, ...NO_FAULTS);
  expect(counterexample?.message ?? said).toContain("at 90071992547409931 instead of 90071992547409932");
  expect(
    [counterexample, ...further].map(({ kind, alike = [] }) => [kind, alike.includes("fines: lost and lost")]),
  ).toEqual([
    ["fines: late and late", true],
    ["fines: damaged and damaged", false],
  ]);
});
