import { readFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { folderForTest, startHarness } from "./run-harness.ts";

const RETRIES = ["--job-options", '{"attempts":4,"backoff":1000}'];
export const DECLARED_KEYS = ["mail.example", "sms.example"].flatMap((host) => [
  "--assume",
  `idempotency-keys=${host}`,
]);

/**
 * Runs `harness app` on a worker in test/fixtures/jobs. `rows` has each row as `state: outcome`, without a step's
 * number.
 * @param interruptAt sends SIGTERM once the progress matches this
 */
export async function runWorkerTest(options: string[], command: string, interruptAt?: RegExp) {
  const out = folderForTest();
  const retries = options.includes("--bullmq") && !options.includes("--job-options") ? RETRIES : [];
  const words = [
    "app",
    "--out",
    out,
    "--env",
    "PYTHONDONTWRITEBYTECODE=1",
    ...retries,
    ...options,
    "--",
    ...command.split(" "),
  ];
  const run = startHarness(words, resolve("test/fixtures/jobs"));
  run.stderr.on(
    "data",
    (text) => interruptAt?.test(String(text)) && !run.nodeChildProcess.killed && run.kill("SIGTERM"),
  );
  const { exitCode, stdout, stderr } = await run;
  const result = exitCode === 64 ? undefined : JSON.parse(readFileSync(join(out, "latest/result.json"), "utf8"));
  const rows = result?.worker?.rows.map(({ state, outcome }) => `${state}: ${outcome.replace(/ at step.*/, "")}`);
  return {
    exitCode,
    stdout,
    folder: join(out, "latest"),
    result,
    rows,
    text: `${stdout} ${stderr}`.replace(/\s+/g, " "),
  };
}

/** The providers' keys are declared for the mailers that send one. */
export function runMailer(traits: string, ...options: string[]) {
  const declared = /^\w+ (key|twoKeys|unchecked|picky|slow|named|tally)\b/.test(traits) ? DECLARED_KEYS : [];
  return runWorkerTest(["--bullmq", "mail", ...declared, ...options], `node mailer.mjs ${traits}`);
}

/** @param steps what side-effects.mjs does after its email */
export const runSideEffects = (steps: string, faults: string, ...options: string[]) =>
  runWorkerTest(
    ["--bullmq", "mail", "--only-faults", faults, "--background-within", "500ms", ...options],
    `node side-effects.mjs ${steps}`,
  );
