import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { JOURNALS_FOLDER } from "../../../harness/history/journal.ts";
import { JournalFollower } from "../../../harness/lock/run/live-figures.ts";
import { MetricsServer } from "../../../harness/lock/run/prometheus.ts";
import { summariseLatencies } from "../../../harness/statistics/histogram.ts";
import { lockResult } from "../../fixtures/results/lock-result.ts";
import { folderForTest } from "../../support/run-harness.ts";
import { planOf } from "../checks/hand-written.ts";

const plan = planOf({
  arms: [{ name: "set-nx", role: "lock", lock: { name: "set-nx", path: "", options: {} }, look: true }],
  rounds: [{ round: 1, order: [0], arrivals: [], faults: [{ name: "redis-pause" }] }],
});

async function start(port = 0) {
  const metrics = await MetricsServer.start({ host: "127.0.0.1", port }, plan);
  onTestFinished(() => metrics.close());
  return metrics;
}
const scrape = async ({ url }) => (await (await fetch(url)).text()).split("\n");

test("a scrape has the result's figures in base units", async () => {
  const metrics = await start();
  const result = lockResult();
  const lock = result.arms.find(({ role }) => role === "lock");
  lock.acquireOutsideFaults = summariseLatencies([0.2e6, 0.3e6, 0.4e6, 2e9]);
  lock.jobs = { ...lock.jobs, duplicated: 3 };
  metrics.showResult(result);
  const labels = `lock="${lock.name}"`;
  const lines = await scrape(metrics);
  const bucket = (le) => lines.find((line) => /^holdfast_acquire_seconds_b/.test(line) && line.includes(`le="${le}"`));
  expect([0.0001, 0.00025, 0.0005, 1, 2.5, "+Inf"].map((le) => bucket(le).split(" ").at(-1)).join()).toBe(
    "0,1,3,3,4,4",
  );
  expect(lines).toEqual(
    expect.arrayContaining([
      "# TYPE holdfast_acquire_seconds histogram",
      `holdfast_acquire_seconds_count{${labels}} 4`,
      `holdfast_duplicates_total{${labels}} 3`,
    ]),
  );
});

test("the counters exist before the first round, so that `increase` sees what it adds", async () => {
  expect(await scrape(await start())).toEqual(
    expect.arrayContaining([
      'holdfast_duplicates_total{lock="set-nx"} 0',
      'holdfast_live_duplicates_total{lock="set-nx"} 0',
      'holdfast_faults_total{fault="redis-pause"} 0',
      'holdfast_fault_active{fault="redis-pause"} 0',
    ]),
  );
});

test("a scrape within a round has its jobs, a fault that only delays, and one that has already ended", async () => {
  const metrics = await start();
  const folder = folderForTest();
  const events = [
    { op: "fault", outcome: "inject", detail: { id: "f1", name: "redis-pause" } },
    { op: "fault", outcome: "heal", detail: { id: "f1", name: "redis-pause" } },
    { op: "fault", outcome: "inject", detail: { id: "f2", name: "latency" } },
    { op: "acquire", phase: "ok", detail: { tookNs: 2e9 } },
    ...["e1", "e2", "e3"].map((execution) => ({ op: "effect", phase: "ok", job: "j1", execution })),
  ];
  mkdirSync(join(folder, JOURNALS_FOLDER));
  writeFileSync(
    join(folder, JOURNALS_FOLDER, "round1-set-nx.ndjson"),
    events.map((event) => `${JSON.stringify({ arm: "set-nx", round: 1, ...event })}\n`).join(""),
  );
  const follower = new JournalFollower(plan, metrics.live);
  follower.follow(folder, plan);
  follower.read();
  follower.read();
  expect(await scrape(metrics)).toEqual(
    expect.arrayContaining([
      'holdfast_live_jobs_total{lock="set-nx"} 1',
      'holdfast_live_duplicates_total{lock="set-nx"} 1',
      'holdfast_live_acquire_seconds_sum{lock="set-nx"} 2',
      'holdfast_faults_total{fault="redis-pause"} 1',
      'holdfast_fault_active{fault="redis-pause"} 0',
      'holdfast_fault_active{fault="latency"} 1',
    ]),
  );
});

test("a port that is in use is a usage error", async () => {
  const { port } = new URL((await start()).url);
  await expect(start(Number(port))).rejects.toMatchObject({ exitCode: 64 });
});
