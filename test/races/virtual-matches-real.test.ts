// @module-tag long
// @module-tag build

// Each scenario must get the same verdict in virtual time and on reused real processes.
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, test } from "vitest";
import { FIXED, makeService, NO_FAULTS, VIRTUAL } from "../fixtures/scenario/project.ts";

const only = (fault) => ["--only-faults", fault, "--recover-within", "2s"];

describe.each([
  ["in virtual time", VIRTUAL],
  ["on real processes", []],
])("HTTP service scenarios %s", (_, testbed) => {
  test.each([
    ["later", NO_FAULTS, "Two concurrent calls of later left accounts.cents at 101 instead of 102."],
    ["extend", NO_FAULTS, "left accounts.paid_until at (now + "],
    ["locked", NO_FAULTS, "left accounts.cents at 101 instead of 102"],
    ["pay", NO_FAULTS, "sent POST pay.example/charges once too often"],
    ["buy", NO_FAULTS, "before the provider's response, buy left orders.is_paid at false instead of true"],
    ["transfer", only("reset"), "After a fault, transfer left accounts.cents"],
    ["graphql", only("reset"), "After a fault, graphql left accounts.cents at 100 instead of 101"],
    ["wedged", only("worker-kill"), "After a fault, wedged no longer works: it gets 409"],
  ])(
    "the buggy endpoint '%s' fails with a description of the damage, and its fixed version passes",
    async (name, flags, harm) => {
      const { play } = makeService();
      const broken = await play(name, ...testbed, ...flags, "--bail");
      expect(broken.counterexample?.message ?? broken.said).toContain(harm);
      const fixed = await play(name, ...testbed, ...flags, ...FIXED);
      expect(fixed.exitCode, fixed.said).toBe(0);
    },
  );

  test("a 422 from optimistic locking is only a warning, unless the rejected request wrote data", async () => {
    const { play } = makeService();
    const { exitCode, warnings } = await play("optimistic", ...testbed, ...NO_FAULTS, ...FIXED);
    expect([exitCode, warnings]).toEqual([
      0,
      [expect.stringMatching(/got 422 and had no effect.*\(scenario optimistic, POST \/optimistic\)/)],
    ]);
    const { counterexample } = await play("optimistic", ...testbed, ...NO_FAULTS, "--bail");
    expect(counterexample.message).toContain("stored the same row twice in orders");
  });

  test("a race in the handler of an emailed link gives one finding, whose timeline shows both servers' reads and writes", async () => {
    const { play, cwd } = makeService();
    const { counterexample, further, said } = await play("mail", ...testbed, ...NO_FAULTS);
    expect(further).toBeUndefined();
    expect(counterexample?.message ?? said).toContain("Read, then update");
    const lines = readFileSync(join(cwd, "server.mjs"), "utf8").split("\n");
    const [read, write] = ["SELECT cents", "SET cents = $1"].map(
      (text) => `server.mjs:${1 + lines.findIndex((line) => line.includes(text))}`,
    );
    expect(counterexample.timeline.map(({ process, place }) => `${process} ${place}`)).toEqual([
      `server-1 ${read}`,
      `server-2 ${read}`,
      `server-2 ${write}`,
      `server-1 ${write}`,
    ]);
  });

  test("background heartbeat writes are ignored, and a misspelt ignore entry gives a warning", async () => {
    const beat = `BEAT_MS=${testbed === VIRTUAL ? 7_000 : 200}`;
    const { exitCode, said, warnings } = await makeService().play(
      "monitored",
      ...testbed,
      ...FIXED,
      ...only("reset"),
      "--env",
      beat,
    );
    expect(exitCode, said).toBe(0);
    expect(warnings).toEqual([expect.stringContaining('"acounts"')]);
  });

  test("an action or observation that never succeeds is reported as not tested", async () => {
    const { exitCode, properties } = await makeService().play("refused", ...testbed, ...FIXED, ...NO_FAULTS);
    const untested = properties.filter(({ state }) => state === "not tested").map(({ name }) => name);
    expect(untested).toEqual(["refused: observe", "refused: missing"]);
    expect(exitCode).toBe(2);
  });

  test("two shards together test each pair of actions exactly once", async () => {
    const { play, harness } = makeService();
    const folders = [];
    for (const shard of ["1/2", "2/2"])
      folders.push(
        `harness-results/${(await play("several", ...testbed, ...FIXED, ...NO_FAULTS, "--shard", shard)).id}`,
      );
    const { status, properties } = JSON.parse((await harness("merge", "--json", ...folders)).stdout);
    expect([status, properties.find(({ name }) => name === "serializable").tested.pairs]).toEqual(["passed", 6]);
  });
});

test("in virtual time, a race in work done a minute after the response fails, but an expiring reservation passes", async () => {
  const { play } = makeService();
  const flags = [...VIRTUAL, ...NO_FAULTS, "--env", "LATE_MS=60000"];
  expect((await play("later", ...flags)).exitCode).toBe(1);
  expect((await play("reserve", ...flags)).exitCode).toBe(0);
});

test("a search that ends before each action was tried is UNKNOWN", async () => {
  const { exitCode, said } = await makeService().play(
    "several",
    ...VIRTUAL,
    ...FIXED,
    ...NO_FAULTS,
    "--schedules",
    "2",
  );
  expect([exitCode, said]).toEqual([2, expect.stringContaining("several: transfer")]);
});

test("a race in a 10,000-row table is found in virtual time and reproduces on real processes, and the fixed service passes", async () => {
  const schema = `${readFileSync("test/fixtures/scenario/schema.sql")} INSERT INTO accounts (cents) SELECT generate_series(1, 10000);`;
  const { play, harness } = makeService({ "schema.sql": schema });
  expect((await play("add", ...VIRTUAL, ...FIXED)).exitCode).toBe(0);
  expect((await play("add", ...VIRTUAL, ...NO_FAULTS)).exitCode).toBe(1);
  const { counterexample } = JSON.parse((await harness("replay", "--real", "--json")).stdout);
  expect(counterexample.message).toContain("left accounts.cents at 101 instead of 102.");
});
