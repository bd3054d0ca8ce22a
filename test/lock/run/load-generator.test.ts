import { expect, test } from "vitest";
import type { QueuedJob, QueueProducer } from "../../../harness/contracts/queue.ts";
import type { Journal, JournalEntry } from "../../../harness/history/journal.ts";
import { produceJobs, warmUpProducer } from "../../../harness/lock/run/load-generator.ts";

const startNs = process.hrtime.bigint();
const now = () => Number(process.hrtime.bigint() - startNs);

function harness(add: (job: QueuedJob) => Promise<void>) {
  const events: JournalEntry[] = [];
  const journal: Journal = {
    now,
    record: (entry) => events.push({ atNs: now(), ...entry }),
    recordJson() {},
    flush() {},
    close() {},
  };
  const queue: QueueProducer = {
    add,
    async setup() {},
    async close() {},
    depth: async () => ({ waiting: 0, pending: 0 }),
  };
  return { events, options: { queue, journal, loadStartNs: now(), signal: new AbortController().signal } };
}

const arrival = (job: string, atUs: number) => ({ job, key: job, atUs, durationUs: 0 });

test("the load generator sends no job early, and records each with its planned time", async () => {
  const { events, options } = harness(async () => {});
  const arrivals = [arrival("a", 500), arrival("b", 3_000), arrival("c", 12_000)];
  const production = produceJobs(arrivals, options);
  await production.sent;
  await production.settled();
  for (const { job, atUs } of arrivals) {
    const invoke = events.find((event) => event.job === job && event.phase === "invoke");
    expect(invoke!.detail!.plannedAtNs).toBe(options.loadStartNs + atUs * 1_000);
    expect(invoke!.atNs).toBeGreaterThanOrEqual(options.loadStartNs + atUs * 1_000);
    expect(events.some((event) => event.job === job && event.phase === "ok")).toBe(true);
  }
});

test("the load generator sends later jobs on time even if the queue does not respond (open loop)", async () => {
  const { events, options } = harness(() => new Promise(() => {}));
  const production = produceJobs([arrival("a", 0), arrival("b", 2_000)], options);
  await production.sent;
  expect(events.filter(({ phase }) => phase === "invoke")).toHaveLength(2);
  expect(events.filter(({ phase }) => phase === "ok")).toHaveLength(0);
});

const refusal = () => new Error("OOM command not allowed");
const refusals: [string, () => Promise<void>][] = [
  ["later", () => Promise.reject(refusal())],
  [
    "at once",
    () => {
      throw refusal();
    },
  ],
];

test.each(refusals)(
  "the load generator records an unknown outcome, with the reason, for a job that the queue refused %s",
  async (_when, refuse) => {
    const { events, options } = harness(refuse);
    const production = produceJobs([arrival("a", 0)], options);
    await production.sent;
    await production.settled();
    expect(events[0]).toMatchObject({ op: "arrive", phase: "invoke", job: "a" });
    expect(events.at(-1)).toMatchObject({ op: "arrive", phase: "info", error: "OOM command not allowed" });
  },
);

test("the load generator's warm-up runs without an error", async () => {
  await expect(warmUpProducer()).resolves.toBeUndefined();
});
