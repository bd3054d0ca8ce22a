// @module-tag long
// @module-tag build

import { existsSync, readdirSync, readFileSync, readlinkSync } from "node:fs";
import { describe, expect, onTestFinished, test } from "vitest";
import { startHarness } from "../support/run-harness.ts";
import { PAY, simulationWith, startSimulation } from "../support/simulations/postgres.ts";
import { project } from "../support/simulations/project.ts";

const OPTIONS = '{ postgres: "./a.sql" }';
const payWith = (first) =>
  `sim.spawn("./pay.mjs"); ${first}; await sim.run("5s"); print((await query("table payments")).length);`;

test("sim.inject applies faults to PostgreSQL statements", async () => {
  const cases = [
    ["reset-after-apply(command=COMMIT, nth=1)", "broken 0", "paid 1", "2"],
    ["delay-request(command='INSERT payments', delay=2s, target=postgres)", "paid 2", "1"],
    ["delay-reply(command='INSERT others', base=2s)", "paid 0", "1"],
    ["partition(target=client:1-postgres, for=3s)", "paid 3", "1"],
    ["worker-kill(on=command(INSERT))", "paid 0", "1"],
    ["postgres-restart(on=command(INSERT), for=1500ms)", "57P01 0", "57P03 1", "paid 2", "1"],
    ["slicer(size=3B)", "paid 0", "1"],
    ["redis-flush, duplicate(target=client:1)", "paid 0", "1"],
  ];
  const inject = `await sim.inject(${JSON.stringify(cases.map(([fault]) => fault))}[new Date().getUTCDate() - 1])`;
  const run = await startSimulation({ ...PAY, "a.sim.mjs": simulationWith(OPTIONS, payWith(inject)) });
  for (const [index, [fault, ...printed]] of cases.entries()) {
    const { lines, gap, violation } = await run({ seed: 1, faults: [], startMs: Date.UTC(2026, 0, index + 1) });
    expect.soft({ fault, lines, gap, violation }).toEqual({ fault, lines: printed });
  }
});

test.each([
  [OPTIONS, "redis-kill(target=postgres)", "redis-kill does not apply to the targeted server"],
  ["{}", "postgres-restart(for=1s)", "postgres-restart needs the option postgres"],
])("with the simulation options %s, sim.inject rejects the inapplicable fault %s", async (options, fault, message) => {
  const run = await startSimulation({ ...PAY, "a.sim.mjs": simulationWith(options, `await sim.inject("${fault}")`) });
  await expect(run()).rejects.toThrow(message);
});

test("a simulation records SQL statements and their timeouts, and can restart PostgreSQL at a chosen statement", async () => {
  const run = await startSimulation({ ...PAY, "a.sim.mjs": simulationWith(OPTIONS, payWith("")) });
  const { commands, times } = await run();
  expect(times.timeoutsMs).toContain(700);
  const statements = commands.filter(({ traits }) => traits.includes("postgres"));
  expect(statements.map(({ at }) => at.command.split(" #")[0])).toEqual([
    "BEGIN",
    "INSERT payments",
    "LISTEN",
    "COMMIT",
  ]);
  const { lines } = await run({ seed: 1, faults: [{ name: "postgres-restart", ms: 1_500, at: statements.at(-1).at }] });
  expect(lines).toEqual(["57P01 0", "57P03 1", "paid 2", "1"]);
});

test("harness app reports Redis and PostgreSQL client crashes separately, and warns of a nested BEGIN", async () => {
  const server = `import { createServer } from "node:http";
    import { Redis } from "ioredis";
    import pg from "pg";
    const redis = new Redis({ maxRetriesPerRequest: 0 }).on("error", () => {});
    const client = new pg.Client();
    await client.connect();
    createServer(async (request, response) => {
      await client.query("BEGIN").catch(() => {});
      await redis.ping();
      response.end();
    }).listen(process.env.PORT);`;
  const cwd = project({ "server.mjs": server }, ["pg"]);
  const search = [
    "--virtual",
    "--json",
    "--seed",
    "1",
    "--cores",
    "1",
    "--schedules",
    "8",
    "--only-faults",
    "reset,reset-after-apply",
  ];
  const service = ["--postgres", "empty", "--request", "POST /o/{id}", "--", "node", "server.mjs"];
  const { stdout } = await startHarness(["app", ...search, ...service], cwd);
  const { counterexample, further, warnings } = JSON.parse(stdout);
  expect([counterexample, ...further].map(({ message }) => message.split("\n").at(-1)).sort()).toEqual([
    expect.stringContaining('emitted this error as an "error" event'),
    expect.stringContaining("This is an unhandled promise rejection"),
  ]);
  expect(warnings.join()).toContain("sent BEGIN on a connection that was in a transaction already");
}, 300_000);

describe.runIf(process.platform === "linux")("a simulation's PostgreSQL processes and data folder", () => {
  const tryTo = (read) => {
    try {
      return read();
    } catch {
      return "";
    }
  };
  /** Lists the processes whose working directory is a PostgreSQL data folder that contains this test's marker file. */
  const listServers = (mark) =>
    readdirSync("/proc")
      .map((pid) => ({ pid, data: tryTo(() => readlinkSync(`/proc/${pid}/cwd`)) }))
      .filter(({ pid, data }) => /holdfast-\w+\/data$/.test(data) && existsSync(`/proc/${pid}/cwd/${mark}`));
  const readState = ({ pid }) => tryTo(() => readFileSync(`/proc/${pid}/stat`, "utf8").split(") ")[1][0]);

  test.each(["SIGINT", "SIGTERM", "SIGKILL"])(
    "are removed after %s, even while a backend is suspended",
    async (signal) => {
      const mark = `mark-${process.pid}-${signal}`;
      const body = `const [a, b] = [await connect(), await connect()];
      const { rows } = await a.query("select current_setting('data_directory') data, pg_advisory_lock(1)");
      await a.query("copy (select 1) to '" + rows[0].data + "/${mark}'");
      b.query("select pg_advisory_lock(1)");
      for (;;) { await a.query("select 1"); await sim.sleep("1s"); }`;
      const cwd = project({ "a.sim.mjs": simulationWith("{ postgres: true }", body) }, ["pg"]);
      const run = startHarness(["explore", "a.sim.mjs", "--cores", "1", "--time", "5m"], cwd);
      onTestFinished(() => void run.kill("SIGKILL"));
      await expect.poll(() => listServers(mark).map(readState), { timeout: 60_000, interval: 500 }).toContain("T");
      const servers = listServers(mark);
      run.kill(signal);
      await run;
      const isLeft = (server) => existsSync(`${server.data}/..`) || !/^Z?$/.test(readState(server));
      await expect.poll(() => servers.filter(isLeft), { timeout: 30_000 }).toEqual([]);
    },
  );
});
