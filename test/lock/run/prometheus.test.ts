import { expect, onTestFinished, test } from "vitest";
import { MetricsServer } from "../../../harness/lock/run/prometheus.ts";
import { summariseLatencies } from "../../../harness/statistics/histogram.ts";
import { lockResult } from "../../fixtures/results/lock-result.ts";

async function start(port = 0) {
  const metrics = await MetricsServer.start({ host: "127.0.0.1", port });
  onTestFinished(() => metrics.close());
  return metrics;
}
const scrape = async ({ url }) => (await (await fetch(url)).text()).split("\n");

test("a scrape has the result's figures in base units, and the current fault", async () => {
  const metrics = await start();
  const result = lockResult();
  const lock = result.arms.find(({ role }) => role === "lock");
  lock.acquireOutsideFaults = summariseLatencies([0.2e6, 0.3e6, 0.4e6, 2e9]);
  lock.jobs = { ...lock.jobs, duplicated: 3 };
  metrics.showResult(result);
  metrics.showFaults(["redis-pause"]);
  metrics.showFaults(["worker-stop"]);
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
      'holdfast_fault_active{fault="redis-pause"} 0',
      'holdfast_fault_active{fault="worker-stop"} 1',
    ]),
  );
});

test("a port that is in use is a usage error", async () => {
  const { port } = new URL((await start()).url);
  await expect(start(Number(port))).rejects.toMatchObject({ exitCode: 64 });
});
