import { cpSync, existsSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import { afterAll, describe, expect, test } from "vitest";
import { RECONNECT_MS } from "../../harness/app/trial/recovery-bound.ts";
import { differingRows, failuresOfTests, openCommand, releases, SIMULATED, thisPackage, unpack } from "./package.ts";

/**
 * Below the message of an assertion, Node may add a comparison, whose form depends on its version. A program that never recovers has no time of
 * its own: the message says when the run stopped asking, which is at its first look after the bound.
 */
const firstLine = (message: string) => message.split("\n")[0].replace(/^[\d.]+ s (?=after the faults were healed)/, "");

const ownPart = (message: string) => differingRows(message) ?? firstLine(message);

/** Of these releases, only the scenarios are replayed before each change. test/heavy replays the rest, whose kinds earlier releases have, too. */
const SPLIT_RELEASES = ["c265100a"];
const isHeavy = process.env.HOLDFAST_TEST_PART === "heavy";
const runsHere = (release: string, name: string) =>
  isHeavy === (SPLIT_RELEASES.includes(release) && !name.startsWith("scenario-"));

const projects = await Promise.all(
  (isHeavy ? SPLIT_RELEASES : releases).map(async (release) => ({ release, cwd: await unpack(release) })),
);
afterAll(() => {
  for (const { cwd } of projects) rmSync(cwd, { recursive: true, force: true });
});

describe.each(projects.filter(({ cwd }) => existsSync(join(cwd, SIMULATED))))(
  "the simulations of $release",
  ({ release, cwd }) => {
    const command = openCommand(thisPackage, cwd);
    afterAll(() => command.close());
    const names = readdirSync(join(cwd, SIMULATED)).filter((name) => runsHere(release, name));
    const runs = names.map((name) => {
      const folder = join(cwd, SIMULATED, name);
      const { counterexample } = JSON.parse(readFileSync(join(folder, "result.json"), "utf8"));
      return { ...counterexample, name, folder, message: ownPart(counterexample.message) };
    });

    // A replay never searches, so another schedule cannot stand in for the stored one.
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
        counterexample: { property, schedule },
      });
    });

    test("the emitted tests run, and fail with the stored message", async () => {
      // Each counterexample was replayed above. One emitted test stands for each way of naming the simulation.
      const origin = (name: string) => /^(app|due|scenario|copied|shipped)-/.exec(name)?.[1] ?? "own";
      const kinds = [...new Map(runs.map((run) => [origin(run.name), run])).values()];
      const files = kinds.map(({ name, folder, test: emitted }) => {
        const file = `${name}.simulation.test.mjs`;
        cpSync(join(folder, emitted), join(cwd, file));
        return file;
      });
      const failures = await failuresOfTests(cwd, files);
      for (const [index, { name, message }] of kinds.entries()) {
        // A long message is wrapped.
        const unwrapped = failures[files[index]].map((failure) => failure?.replaceAll(/\s+/g, " "));
        expect(unwrapped, name).toEqual([expect.stringContaining(message)]);
      }
    });
  },
);
