// @module-tag long
// @module-tag build

// Each fix that the worker test prints repairs the worker that it was printed for, and is not printed for a decoy.
import { describe, test, vi } from "vitest";
import { runWorkerTest } from "../support/run-worker-test.ts";

vi.setConfig({ testTimeout: 900_000 });

describe.each([
  ["marker", "worker-kill", "mark the job as done after its call"],
  ["marker", "provider-error", "mark the job as done after its call"],
  ["followUp", "worker-kill", "Add the follow-up job even if"],
  ["postpone", "worker-kill", "job.moveToDelayed"],
  ["release", "provider-error", "Release the job's lock"],
  ["releaseOrSkip", "provider-error", "in a `finally` block"],
  ["attempts", "provider-error", "`attempts` and `backoff`"],
  ["throws", "provider-error", "Throw when the call fails"],
  ["awaits", "worker-kill", "Await the call"],
  ["closes", "worker-terminate", "worker.close().then(() => process.exit())"],
  ["expires", "worker-kill", "give it a TTL that outlasts every redelivery"],
  ["atomic", "worker-kill", "one MULTI or Lua script"],
])("the advice '%s' under %s", (name, fault, advice) => {
  function run(form) {
    const retries = `${name} ${form}` === "attempts broken" ? ["--job-options", "{}"] : [];
    const options = ["--bullmq", "mail", "--only-faults", fault, "--background-within", "600ms", ...retries];
    return runWorkerTest(options, `node advised.mjs ${name} ${form}`);
  }

  test("is printed for the defect", async ({ expect }) => {
    const { exitCode, result, text } = await run("broken");
    expect([exitCode, result.findings[0]?.story.fix], text).toEqual([1, expect.stringContaining(advice)]);
  });

  test("repairs it", async ({ expect }) => {
    const { exitCode, text } = await run("fixed");
    expect(exitCode, text).toBe(0);
  });

  // A repeated write is the cause itself, so that advice can have no decoy.
  if (name !== "atomic" && name !== "expires")
    test("is not printed for the decoy", async ({ expect }) => {
      const { exitCode, result, text } = await run("decoy");
      // The decoy for `closes` does not await its calls, which another rule sees.
      const fix = name === "closes" ? expect.stringContaining("Await the call") : undefined;
      expect([exitCode, result.findings[0].story.fix], text).toEqual([1, fix]);
    });
});

const runAdvised = (worker: string, faults: string) =>
  runWorkerTest(
    ["--bullmq", "mail", "--only-faults", faults, "--background-within", "600ms"],
    `node advised.mjs ${worker}`,
  );

test("a second worker that throws is not said to have skipped the job", async ({ expect }) => {
  const options = ["--bullmq", "mail", "--job-options", '{"removeOnFail":true}', "--only-faults", "redeliver"];
  const { text } = await runWorkerTest([...options, "--bail"], "node advised.mjs secondDelivery throws");
  expect(text).toContain("1) One worker failed the job, and the worker that was running it died");
  expect(text).toContain("no attempts left, after the second worker threw: The job has already started.");
  expect(text).not.toMatch(/skipped the job|Fix:/);
});

test("an extra call with another body gets no advice on idempotency keys", async ({ expect }) => {
  const options = ["--bullmq", "mail", "--only-faults", "redeliver", "--bail"];
  const { text } = await runWorkerTest(options, "node advised.mjs secondDelivery reports");
  expect(text).toContain("1) Redelivered after it finished, the job sent an extra POST status.example/jobs");
  expect(text).not.toContain("Fix:");
});

test("a skipped follow-up job is one defect, at the write that made the retry skip it", async ({ expect }) => {
  const { stdout, text } = await runAdvised("followUp broken", "redeliver,worker-kill");
  expect(stdout.match(/^\d+\) /gm), text).toEqual(["1) "]);
  expect(text).toMatch(/> \d+ \| const storeInvoice/);
  expect(text).toContain("was paused before it sent the command that adds a job");
  expect(text).toContain("worker-1 is killed and restarted");
  expect(text).toContain("Likewise, a job never adds its follow-up job if its worker crashes.");
});

test.for([
  ["broken", "provider-reply-lost", /different idempotency keys: "\d+-0" and "\d+-1"/],
  ["random", "redeliver", /different idempotency keys: "[\w-]+" and "[\w-]+"/],
] as const)(
  "a key that changes (%s, %s) is shown, with the advice to keep it",
  async ([form, fault, keys], { expect }) => {
    const { text } = await runAdvised(`changedKey ${form}`, fault);
    expect(text).toMatch(keys);
    expect(text).toContain("Fix: Derive the key only from the work");
    expect(text).not.toMatch(/Send an Idempotency-Key|SDK/);
  },
);

test("a job that only reads is tested with a slow provider", async ({ expect }) => {
  const { exitCode, rows, text } = await runAdvised("reads fixed", "provider-error,provider-slow");
  expect([exitCode, rows], text).toEqual([0, ["not applicable: no call is an effect", "passed: times out"]]);
  expect(text).not.toContain("after about");
});
