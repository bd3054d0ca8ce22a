// @module-tag long
// @module-tag build

// readme-rows.test.ts runs the whole worker test on the example. test/app/worker-test-defects.test.ts
// has each defect with its fix.
import { existsSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { folderForTest, startHarness } from "../support/run-harness.ts";
import { DECLARED_KEYS, runMailer, runWorkerTest } from "../support/run-worker-test.ts";

const QUICK = ["--background-within", "500ms"];

test("a worker that ignores a 503 from its mail provider is reported as losing the job, with its source line", async () => {
  const { exitCode, rows, text } = await runMailer(
    "named unchecked prefix",
    "--job-name",
    "welcome",
    "--only-faults",
    "provider-error",
    ...QUICK,
  );
  expect([exitCode, rows], text).toEqual([1, ["failed: lost"]]);
  expect(text).toContain("One job sends POST mail.example/send (stubbed).");
  expect(text).toMatch(/1\) A job is lost if the provider refuses with 503 mailer\.mjs:\d+/);
  expect(text).toContain("POST mail.example/send → 503");
  expect(text).toContain("Fix: Throw when the call fails");
});

test("a duplicate mail after a lost SMTP reply is reported as 'not guaranteed', and the run passes", async () => {
  const { exitCode, rows, text } = await runMailer(
    "postpones smtps",
    "--only-faults",
    "provider-error,provider-reply-lost",
    ...QUICK,
  );
  expect([exitCode, rows], text).toEqual([0, ["passed: once", "not guaranteed: repeated"]]);
  expect(text).toContain("reply is lost repeated (once is not guaranteed)");
  expect(text).toContain("PASSED The job was repeated in 1 of 2 situations, but only where once is not guaranteed.");
  expect(text).toContain("Plain SMTP does not recognize a repeated mail");
});

test("a pass that rests on assumptions is UNKNOWN, and the printed options settle it", async () => {
  const run = (...more) =>
    startHarness(
      [
        "app",
        "--bullmq",
        "mail",
        "--only-faults",
        "provider-reply-lost",
        "--out",
        folderForTest(),
        ...QUICK,
        ...more,
        "--",
        "node",
        "mailer.mjs",
        "plain",
        "key",
      ],
      "test/fixtures/jobs",
    );
  const { exitCode, stdout } = await run();
  expect(exitCode, stdout).toBe(2);
  const printed = /^ +(--assume idempotency-keys=mail.example --job-options .*)/m.exec(stdout)[1];
  const settled = await run(...printed.replaceAll("'", "").split(" "));
  expect(settled.exitCode, settled.stdout).toBe(0);
});

test("a repeated call in flight fails if its provider has keys", async () => {
  const options = ["--only-faults", "provider-reply-lost", ...DECLARED_KEYS, ...QUICK];
  const { exitCode, rows, text } = await runMailer("postpones http", ...options);
  expect([exitCode, rows], text).toEqual([1, ["failed: repeated"]]);
});

test("a finding points to the original TypeScript line even if the worker's loader compiles the file in memory", async () => {
  const options = ["--bullmq", "mail", "--only-faults", "provider-error", ...QUICK];
  const { text } = await runWorkerTest(options, "node typescript-loader.cjs typed-mailer.ts");
  expect(text).toContain("refuses with 503 typed-mailer.ts:9 ");
});

test.each([
  ["plain picky", /failed without any fault: Cannot read.*services: \{ "mail\.example"/],
  ["plain mongo", /uses MongoDB/],
  ["named http", /named "mail".*--job-name.* completed 1/],
])(
  "harness app is UNKNOWN, with the reason, if the first job of the worker '%s' fails without faults",
  async (traits, reason) => {
    const { result, text } = await runMailer(traits, ...QUICK);
    expect(result.status, text).toBe("unknown");
    expect(text).toMatch(reason);
    expect(text).not.toContain("\\n");
  },
);

test.each([
  ["takes no job", "tls"],
  ["exits during its start", "tls exits"],
])("a worker that needs TLS for Redis and %s is UNKNOWN, with advice", async (_, traits) => {
  const { exitCode, text } = await runMailer(`plain http ${traits}`, "--start-within", "15s");
  expect(text).toMatch(/worker-\d connects to Redis with TLS.*Turn TLS off/);
  expect(exitCode, text).toBe(2);
});

test.each(["PATH", "SENDMAIL"])("a sendmail program that %s names is never run", async (variable) => {
  const folder = folderForTest();
  const [program, spool] = [join(folder, "sendmail"), join(folder, "spool")];
  writeFileSync(program, `#!/bin/sh\ncat >> ${spool}\n`, { mode: 0o755 });
  const value = variable === "PATH" ? `${folder}:${process.env.PATH}` : program;
  const { result, text } = await runMailer("plain sendmail", "--env", `${variable}=${value}`, ...QUICK);
  expect([result.status, existsSync(spool)], text).toEqual(["unknown", false]);
  expect(text).toContain("The job ran sendmail");
});

test("a worker is tested if only connections that its job does not need use TLS or send no RESP", async () => {
  const { exitCode, rows, text } = await runMailer(
    "plain http cache garbage",
    "--only-faults",
    "provider-error",
    ...QUICK,
  );
  expect([exitCode, rows], text).toEqual([0, ["passed: once"]]);
});

test("workers that listen on no port may share a fixed PORT", async () => {
  const { result, text } = await runMailer("plain picky", "--env", "PORT=6379", ...QUICK);
  expect(result?.status, text).toBe("unknown");
  expect(text).toContain("failed without any fault");
});

test.each([
  [["--network", "host"], "could reach your real providers"],
  [["--only-faults", "provider-error", "--never", "FATAL", "--network", "host"], "it needs stubs"],
])("harness app rejects the options %j for a worker that calls external providers", async (options, reason) => {
  const { exitCode, text } = await runMailer("plain", ...options);
  expect(text).toContain(reason);
  expect(exitCode).toBe(64);
});
