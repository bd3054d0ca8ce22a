import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { afterAll, expect } from "vitest";
import { appResultSchema } from "../../harness/results/app-schema.ts";
import { leftoversOf, startHarness } from "./run-harness.ts";

/** The working folder that the concurrent tests of a file share. */
export const home = mkdtempSync(join(tmpdir(), "holdfast-e2e-app-"));
afterAll(() => rmSync(home, { recursive: true, force: true }));

export const fixture = (name: string) => resolve("test/fixtures/app", name);
export const enqueue = `node ${fixture("enqueue.mjs")}`;
export const sent = ["--effect", "sent invoice (\\S+)"];
/** Flags for a program that hangs on any machine. Without them, an overloaded machine makes the verdict UNKNOWN. */
export const blamesProgram = ["--assume", "no-machine-stalls"];

/** Runs `harness app` on a program and reads its result. By default, it listens on a free port instead of 6379. */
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
