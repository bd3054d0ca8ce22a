import { fixture, runApp, sent } from "./run-app.ts";

export const atLeastOnce = [...sent, "--guarantee", "at-least-once"];
export const payments = ["--postgres", fixture("crash-rows.sql"), "--effect-sql", "SELECT invoice FROM payments"];

/** Runs `worker-kill` on crash-queue.mjs, or with `--postgres` on crash-rows.mjs. */
export async function killAtEachStep(options: string[], ...variables: string[]) {
  const file = fixture(options.includes("--postgres") ? "crash-rows.mjs" : "crash-queue.mjs");
  const work = ["--workers", "1", "--only-faults", "worker-kill", "--start", `node ${file} {id}`];
  const run = await runApp([...work, ...options, ...variables.flatMap((one) => ["--env", one])], ["node", file]);
  const steps = run.result?.crashSteps?.steps ?? [];
  return { ...run, steps, outcomes: steps.map(({ outcome }) => outcome).join() };
}
