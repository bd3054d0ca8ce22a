import { cpSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { execa } from "execa";
import { harness, RESULTS } from "./explore.ts";

const PACKAGES = [
  "node-cron@4.6.2",
  "@nestjs/schedule@6.1.3",
  "bullmq@6.9.0",
  "pg-boss@10.3.3",
  "graphile-worker@0.16.6",
  "ioredis@5",
  "@nestjs/common@11",
  "@nestjs/core@11",
  "reflect-metadata@0.2",
  "rxjs@7",
];
const WITH_POSTGRES = ["pg-boss", "graphile-worker"];
const PROGRAMS = ["node-cron", "nest", "bullmq", ...WITH_POSTGRES];
const SEARCH = [
  "app",
  "--virtual",
  "--due",
  "51 0 * * *",
  "--effect",
  "report sent",
  "--seed",
  "1",
  "--schedules",
  "45",
  "--only-faults",
  "worker-kill,worker-terminate,worker-clock",
];

/**
 * Prints each scheduler's findings and what it does not guarantee. This is the source of the table in
 * docs/guides/scheduled-jobs.md.
 */
export async function soakSchedulers(only: string[]): Promise<number> {
  const folder = join(RESULTS, "schedulers");
  cpSync("test/soak/programs/schedulers", folder, { recursive: true });
  writeFileSync(join(folder, "package.json"), '{ "private": true }');
  await execa("npm", ["install", "--ignore-scripts", "--legacy-peer-deps", "--no-audit", ...PACKAGES], { cwd: folder });
  let exitCode = 0;
  for (const name of only.length > 0 ? only : PROGRAMS) {
    const postgres = WITH_POSTGRES.includes(name) ? ["--postgres", "empty"] : [];
    const result = await harness([...SEARCH, ...postgres, "--role", `server:2=node ${name}.mjs`], folder);
    const { status, counterexample, further = [], limits = [] } = result;
    console.log(`${name}: ${status}`);
    for (const { message, steps } of counterexample ? [counterexample, ...further] : [])
      console.log(`  ${message.split("\n", 1)[0]} ${steps.join(" ")}`);
    for (const { message } of limits) console.log(`  Not guaranteed: ${message}`);
    if (status !== "passed" && status !== "failed") exitCode = 1;
  }
  return exitCode;
}
