// @module-tag long
// @module-tag build

// Gives the stubs' replies to the providers' real SDKs. They take 300 MB, so this test installs them itself. They run
// only in the private network.
import { cpSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { execa } from "execa";
import { afterAll, beforeAll, expect, test } from "vitest";
import { startHarness } from "../support/run-harness.ts";

const project = mkdtempSync(join(tmpdir(), "provider-sdks-"));

beforeAll(async () => {
  cpSync("test/fixtures/provider-sdks", project, { recursive: true });
  const env = { NODE_EXTRA_CA_CERTS: process.env.CA_CERTS_FOR_NPM };
  await execa("npm", ["install", "--ignore-scripts", "--no-audit", "--no-fund"], { cwd: project, env });
}, 900_000);

afterAll(() => rmSync(project, { recursive: true, force: true }), 120_000);

test.each([
  ["keyed", 0, ["Stripe", "Resend", "PayPal", "Square", "Brevo", "SQS", "SNS", "S3"]],
  ["keyless", 1, ["Postmark", "SendGrid", "Mailgun", "SES", "SESv2", "Twilio", "Slack", "Firebase", "OpenAI"]],
])("the SDKs of %s providers accept their stubs", { timeout: 900_000 }, async (group, expected, names) => {
  rmSync(join(project, "ids.json"), { force: true });
  const options = ["--network", "private", "--bullmq", "all", "--only-faults", "redeliver", "--bail"];
  const words = [
    "app",
    ...options,
    "--start-within",
    "3m",
    "--allow-write",
    project,
    "--",
    "node",
    "worker.mjs",
    group,
  ];
  const { exitCode, stdout } = await startHarness(words, project);
  expect(exitCode, stdout).toBe(expected);
  const ids = JSON.parse(readFileSync(join(project, "ids.json"), "utf8"));
  expect(ids).toEqual(Object.fromEntries(names.map((name) => [name, expect.stringMatching(/.{10}/)])));
});
