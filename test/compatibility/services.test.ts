import { existsSync, readFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import { execa } from "execa";
import { afterAll, describe, expect, test } from "vitest";
import { parse } from "yaml";
import {
  commandOf,
  KNOWN_FINDINGS,
  KNOWN_RUN,
  openCommand,
  REPLICAS,
  releases,
  SIMULATED,
  thisPackage,
  unpack,
} from "./package.ts";

const projects = await Promise.all(releases.map(async (release) => ({ release, cwd: await unpack(release) })));
afterAll(() => {
  for (const { cwd } of projects) rmSync(cwd, { recursive: true, force: true });
});

// simulations.test.ts replays the counterexamples of `app --virtual`, and runs their emitted tests.
describe.each(projects.filter(({ cwd }) => existsSync(join(cwd, KNOWN_FINDINGS))))(
  "the services of $release",
  ({ cwd }) => {
    const command = openCommand(thisPackage, cwd);
    afterAll(() => command.close());
    const text = (path: string) => readFileSync(join(cwd, path), "utf8");
    const LATE = "answer within 2 s";

    const folders = [".", "scenario"].filter((folder) => existsSync(join(cwd, folder, KNOWN_RUN)));
    test.each(folders)("a finding that the release accepted in %s is still known", async (folder) => {
      const [name, ...args] = JSON.parse(text(join(folder, KNOWN_RUN)));
      const { stdout, stderr } = await command.run(name, "--json", "--known", join(folder, KNOWN_FINDINGS), ...args);
      const { status, known } = JSON.parse(stdout || JSON.stringify({ status: stderr }));
      const accepted = text(join(folder, KNOWN_FINDINGS)).match(/reason: The customer/g);
      expect({ status, known }).toMatchObject({
        status: "passed",
        known: accepted.map(() => ({ outcome: "occurred", reason: "The customer asks again" })),
      });
    });

    test("the simulation of init --from-app finds what its run found", async () => {
      const search = ["--seed", "7", "--schedules", "400", "--cores", "1", "--faults", "delay-reply", "--json"];
      const { exitCode, stdout, stderr } = await command.run("explore", "from-app/service.sim.mjs", ...search);
      expect(exitCode, stderr).toBe(1);
      expect(JSON.parse(stdout).counterexample.property).toBe(LATE);
    });

    test("the workflow of init --ci replays a counterexample, and takes the options of each search", async () => {
      const { gate, nightly } = parse(text(".github/workflows/holdfast.yml")).jobs;
      const [replay, ...searches] = [...gate.steps, ...nightly.steps].flatMap(({ run }) =>
        run?.includes("harness") ? run.replaceAll("npx --no-install harness", `node ${commandOf(thisPackage)}`) : [],
      );
      const bash = (script: string, env = {}) => execa("bash", ["-ec", script], { cwd, env, reject: false });
      await bash(`mkdir counterexamples; cp ${SIMULATED}/app-late/counterexample.json counterexamples`);
      expect(await bash(replay)).toMatchObject({ exitCode: 1, stdout: expect.stringContaining(LATE) });
      // The service has three searches. A release that has stored replicas adds two for them.
      expect(searches).toHaveLength(existsSync(join(cwd, REPLICAS)) ? 5 : 3);
      for (const search of searches)
        expect(await bash(search, { HARNESS_DRY_RUN: "true" })).toMatchObject({ exitCode: 0 });
    });
  },
);
