// @module-tag long
// @module-tag build

import { expect, test } from "vitest";
import { readFixture, simulationWith, startSimulation } from "../support/simulations/postgres.ts";

test("200 schedules with PostgreSQL lock contention replay identically on another server, in reverse order", async () => {
  const files = {
    "a.sim.mjs": simulationWith(
      '{ postgres: "./schema.sql" }',
      'sim.spawn("./contention.mjs", { count: 4 }); await sim.run("1s"); await sim.settle("2s");',
    ),
    "schema.sql": `create table counter as select 0 n;
      create table names (id serial, round int primary key, who text, at timestamptz default current_timestamp)`,
    "contention.mjs": readFixture("contention.mjs"),
  };
  const first = await startSimulation(files);
  const places = (await first()).timeline.order.map(({ atMs: _, ...at }) => at);
  const variants = [
    ...["worker-kill", "reset", "reset-after-apply"].map((name) => ({ name })),
    ...["worker-stop", "delay-request", "delay-reply", "partition"].map((name) => ({ name, ms: 30 })),
  ];
  const played = [];
  for (let seed = 1; seed <= 200; seed++) {
    const schedule = { seed, faults: [{ ...variants[seed % variants.length], at: places[seed % places.length] }] };
    played.push({ schedule, run: await first(schedule) });
  }
  expect(played.filter(({ run }) => run.gap ?? run.violation)).toEqual([]);
  expect(played.filter(({ run }) => run.struck.length === 1)).toHaveLength(200);
  const isContended = ({ run }) =>
    run.entries.some(({ text }) => /^waits for a PostgreSQL lock held by contention-/.test(text));
  expect(played.filter(isContended).length).toBeGreaterThan(190);
  expect(new Set(played.map(({ run }) => run.lines.join())).size).toBe(200);

  const second = await startSimulation(first.folder);
  for (const { schedule, run } of played.reverse()) {
    const again = await second(schedule);
    expect(again.entries).toEqual(run.entries);
    expect(again.timeline.hashes).toEqual(run.timeline.hashes);
  }
});
