import { expect, test } from "vitest";
import { describeExpiredLease } from "../../../../harness/jobs/virtual/expired-lease.ts";

test.each([
  [
    "names a lease that expired during the job",
    1_000,
    "The lock report expired after 120 ms, while 1 was still working, and 2 acquired it.",
  ],
  ["does not blame a lease that outlasted its job", 100, undefined],
])("the explanation of a duplicate job in virtual time %s", (_, jobMs, expected) => {
  const words = "SET report 1 PX 120 NX".split(" ");
  const executed = [0, 200].map((atMs, index) => ({
    command: { atMs, db: 0, client: `${index}`, words },
    worker: index + 1,
    atNs: atMs * 1e6,
  }));
  const events = executed.map(({ worker, atNs }) => ({ op: "effect", worker, atNs: atNs + jobMs * 1e6 }));
  expect(describeExpiredLease({ executed, recorder: { events }, nameWorker: String }, events)).toBe(expected);
});
