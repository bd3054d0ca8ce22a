import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { afterAll, expect } from "vitest";
import { appResultSchema } from "../../harness/results/app-schema.ts";
import { leftoversOf, startHarness } from "./run-harness.ts";

/** The tests of a file run at the same time, and have it together. */
export const home = mkdtempSync(join(tmpdir(), "holdfast-e2e-app-"));
afterAll(() => rmSync(home, { recursive: true, force: true }));

export const fixture = (name: string) => resolve("test/fixtures/app", name);
export const enqueue = `node ${fixture("enqueue.mjs")}`;
export const sent = ["--effect", "sent invoice (\\S+)"];
/** For a program that is stuck on any machine. Otherwise an overloaded one makes the verdict UNKNOWN. */
export const blamesProgram = ["--assume", "no-machine-stalls"];

/** Runs `harness app` on a program and reads its result. It leaves port 6379 alone. */
export async function runApp(options: readonly string[], program: readonly string[]) {
  const listen = options.includes("--listen") ? [] : ["--listen", "0"];
  const run = startHarness(["app", "--json", "--quiet", ...listen, ...options, "--", ...program], home);
  const { stdout, stderr, exitCode } = await run;
  expect(leftoversOf(`app-${run.pid}-`)).toEqual([]);
  const result = stdout === "" ? undefined : appResultSchema.parse(JSON.parse(stdout));
  const states = Object.fromEntries(result?.properties?.map(({ name, state }) => [name, state]) ?? []);
  const classes = result?.findings.map((finding) => finding.class);
  return { stderr, exitCode, result, states, classes, why: result?.statusReason ?? stderr };
}
