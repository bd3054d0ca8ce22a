import { readFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { folderForTest, startHarness } from "./run-harness.ts";

/**
 * Runs `harness app` on a worker in test/fixtures/jobs. `rows` has each row as `state: outcome`, without a step's number.
 * @param interruptAt sends SIGTERM once the progress matches this
 */
export async function runWorkerTest(options: string[], command: string, interruptAt?: RegExp) {
  const out = folderForTest();
  const words = ["app", "--out", out, "--env", "PYTHONDONTWRITEBYTECODE=1", ...options, "--", ...command.split(" ")];
  const run = startHarness(words, resolve("test/fixtures/jobs"));
  run.stderr.on("data", (text) => interruptAt?.test(String(text)) && !run.killed && run.kill("SIGTERM"));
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

export const runMailer = (traits: string, ...options: string[]) =>
  runWorkerTest(["--bullmq", "mail", ...options], `node mailer.mjs ${traits}`);
