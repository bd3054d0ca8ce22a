import { expect, test } from "vitest";
import { QueueMismatchDetector } from "../../harness/jobs/infer/shared-keys.ts";

test("a worker's use of a heartbeat key that was first attributed to the producer does not hide that it never reads the producer's queue", async () => {
  const keys = new QueueMismatchDetector();
  const readOpen = async () => new Map([["waiting", 40]]);
  let isKnownWorker = false;
  keys.note("producer", ["alive"], () => !isKnownWorker);
  keys.note("worker", ["alive"]);
  keys.note("producer", ["waiting"]);
  isKnownWorker = true;
  expect(await keys.describeUntaken(readOpen)).toMatch(/^Jobs are waiting in waiting/);
  keys.note("worker", ["waiting"]);
  expect(await keys.describeUntaken(readOpen)).toBeUndefined();
});
