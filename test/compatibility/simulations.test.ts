// @module-tag long
// @module-tag build

import { cpSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import { afterAll, describe, expect, test } from "vitest";
import { RECONNECT_MS } from "../../harness/jobs/trial/recovery-bound.ts";
import { renameSearchFaults } from "../../harness/results/migrate/fault-names.ts";
import {
  differingRows,
  failuresOfTests,
  openCommand,
  SIMULATED,
  thisPackage,
  unpackThoseWith,
  variablesFor,
} from "./package.ts";

/**
 * The stable part of a failure message. It omits the diff that Node appends to assertions, which varies by version, and
 * the wait for recovery, which depends on when the run last polled.
 */
const firstLine = (message: string) => message.split("\n")[0].replace(/^[\d.]+ s (?=after the faults were healed)/, "");

const ownPart = (message: string) => differingRows(message) ?? firstLine(message);

const projects = await unpackThoseWith(SIMULATED);
afterAll(() => {
  for (const { cwd } of projects) rmSync(cwd, { recursive: true, force: true });
});

describe.each(projects)("simulation counterexamples stored by release $release", ({ release, cwd }) => {
  const command = openCommand(thisPackage, cwd, variablesFor(release));
  afterAll(() => command.close());
  const names = readdirSync(join(cwd, SIMULATED));
  const runs = names.map((name) => {
    const folder = join(cwd, SIMULATED, name);
    const { counterexample } = JSON.parse(readFileSync(join(folder, "result.json"), "utf8"));
    return { ...counterexample, name, folder, message: ownPart(counterexample.message) };
  });

  // A replay never searches, so the failure can come only from the stored schedule.
  test.each(runs)("$name fails again for the same property, with the same message", async (run) => {
    const { folder, property, message, schedule } = run;
    const args = ["replay", join(folder, "counterexample.json"), "--json", "--reporter", "terminal"];
    const { exitCode, stdout, stderr } = await command.run(...args);
    expect(exitCode, stdout + stderr).toBe(1);
    const result = JSON.parse(stdout);
    expect(ownPart(result.counterexample.message)).toBe(message);
    const waitedSeconds = /^([\d.]+) s after the faults were healed/.exec(result.counterexample.message)?.[1];
    if (message.startsWith("after the faults were healed"))
      expect(Number(waitedSeconds) * 1_000).toBeGreaterThan(RECONNECT_MS);
    expect(result).toMatchObject({
      mode: "replay",
      schedules: 1,
      counterexample: { property, schedule: renameSearchFaults(schedule) },
    });
  });

  test("the generated regression tests still fail with the stored message", async () => {
    // Every counterexample was replayed above, so run only one generated test for each way of naming a simulation.
    const origin = (name: string) => /^(app|due|scenario|copied|shipped)-/.exec(name)?.[1] ?? "own";
    const kinds = [...new Map(runs.map((run) => [origin(run.name), run])).values()];
    const files = kinds.map(({ name, folder, test: emitted }) => {
      const file = `${name}.simulation.test.mjs`;
      cpSync(join(folder, emitted), join(cwd, file));
      return file;
    });
    const failures = await failuresOfTests(cwd, files, variablesFor(release));
    for (const [index, { name, message }] of kinds.entries()) {
      // Long messages are line-wrapped, so whitespace is normalised before the comparison.
      const unwrapped = failures[files[index]].map((failure) => failure?.replaceAll(/\s+/g, " "));
      expect(unwrapped, name).toEqual([expect.stringContaining(message)]);
    }
  });
});
