// @module-tag gate
// @module-tag build

import { cpSync, existsSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { execa } from "execa";
import { describe, expect, test } from "vitest";
import { GENERATOR } from "../../harness/converge/generator.ts";
import {
  commandOf,
  failuresOfTests,
  isTestedHere,
  releases,
  thisPackage,
  unpackEach,
  variablesFor,
} from "./package.ts";
import { useProject } from "./use-project.ts";

const projects = await unpackEach(releases.filter(isTestedHere));

describe.each(projects)("plans and programs of release $release", ({ release, cwd }) => {
  const { text, json, stored, harness, resultOf } = useProject(release, cwd);

  test("harness replay runs a stored plan and preserves all its fields", async () => {
    await harness("replay", "lock", "--virtual", "--reporter", "terminal");
    // Ignore the paths of built-in workloads, which point into the release that wrote the plan.
    const withoutPaths = JSON.parse(text("lock/plan.json"), (key, value) => (key === "path" ? undefined : value));
    expect(json("harness-results/latest/plan.json")).toMatchObject(withoutPaths);
    for (const file of stored("explore/defect-1.json"))
      expect((await resultOf("replay", file, "--virtual")).status).toBe("failed");
  });

  test.runIf(["23ceb799", "c265100a", "763a7a41"].includes(release))(
    "replaying a virtual-time plan gives the same verdict, and loses the same jobs",
    async () => {
      const replayed = await resultOf("replay", "lock-virtual", "--virtual");
      // The duplicates depend on the timing of the built-in queue, which repeats only within a release.
      const summarize = ({ status, arms }) => [status, arms.map(({ name, jobs }) => [name, jobs.lost])];
      expect(summarize(replayed)).toEqual(summarize(json("lock-virtual/result.json")));
    },
  );

  test("a stored result of harness converge with default options can be compared with a new one, without --force", async () => {
    await harness("converge", "--schedules", "20", "--seed", "7", "--threads", "1", "--reporter", "terminal");
    // Use the current Node version, because results from different major versions are not comparable.
    const old = json("converge-default/result.json");
    writeFileSync(
      join(cwd, "base.json"),
      JSON.stringify({ ...old, environment: { ...old.environment, node: process.version } }),
    );
    expect(await resultOf("compare", "base.json", "latest")).toMatchObject({ comparable: true, findings: [] });
  });

  test("a stored converge plan runs, and warns if its schedules may differ", async () => {
    const { crdts, warnings } = await resultOf("replay", "converge");
    expect(crdts).toMatchObject([{ name: "row-lww", schedules: 200, failed: { "LOST-UPDATE": expect.any(Number) } }]);
    const warns = warnings.some((warning) => warning.includes("these schedules may differ"));
    expect(warns).toBe(json("converge/plan.json").generator !== GENERATOR);
  });

  test("every CRDT counterexample still fails the same check with the same steps", async () => {
    const [{ failures }] = json("converge/result.json").crdts;
    const program = `import { replay } from "holdfast";
      for (const file of process.argv.slice(1))
        console.log(JSON.stringify((await replay("converge/" + file, { threads: 0 })).failure));`;
    const { stdout } = await execa(
      "node",
      ["--input-type=module", "-e", program, ...failures.map(({ file }) => file)],
      { cwd },
    );
    // Compare only the stored steps, because reports may now show more of the final sync.
    const course = ({ oracle, steps, values, eventsAfter }) => ({
      oracle,
      values,
      steps: steps.slice(0, eventsAfter).map(({ kind, region }) => [kind, region]),
    });
    expect(stdout.split("\n").map((line) => course(JSON.parse(line)))).toEqual(failures.map(course));
  });

  test("harness replay accepts a counterexample with reordered JSON keys, and saves it in the current format", async () => {
    const [{ file, oracle }] = json("converge/result.json").crdts[0].failures;
    const reversed = Object.fromEntries(Object.entries(json(`converge/${file}`)).reverse());
    writeFileSync(join(cwd, "reversed.json"), JSON.stringify(reversed, undefined, 2));
    expect((await resultOf("replay", "reversed.json")).crdts[0].failed).toEqual({ [oracle]: 1 });
    expect(json("harness-results/latest/counterexamples/reversed.json")).toMatchObject({
      schema: "harness.counterexample/2",
      oracle,
    });
  });

  test("generated regression tests still fail with their original findings", async () => {
    for (const file of stored("explore/defect-1.regression.mjs")) cpSync(join(cwd, file), join(cwd, "defect.test.mjs"));
    const messages = Object.values(await failuresOfTests(cwd, stored("emitted.test.ts", "defect.test.mjs"))).flat();
    const ofLocks = messages.filter((message) => /FAILED|did not hold/.test(message));
    // Tests emitted by older releases fail with an assertion error. Those of newer releases throw the finding's
    // message.
    const ofReplicas = messages.filter(
      (message) => !ofLocks.includes(message) && /^(AssertionError|Error: When )/.test(message),
    );
    expect(ofReplicas, messages.join("\n")).toHaveLength(text("emitted.test.ts").match(/^test\(/gm).length);
    expect(ofLocks, messages.join("\n")).toHaveLength(stored("defect.test.mjs").length);
  });

  test("the configuration, lock and CRDT generated by harness init still work, with environment overrides", async () => {
    const config = ["--config", "init/harness.config.ts", "--reporter", "terminal"];
    const env = { HARNESS_SCHEDULES: "20", HARNESS_THREADS: "0", ...variablesFor(release) };
    const converged = await execa("node", [commandOf(thisPackage), "converge", ...config, "--json"], { cwd, env });
    const names = [...(existsSync(join(cwd, "init/my-replicas.ts")) ? ["my-replicas"] : []), "my-crdt"];
    expect(JSON.parse(converged.stdout).crdts).toMatchObject(
      names.map((name) => ({ name, schedules: 20, failures: [] })),
    );
    // A dry run loads and instantiates each lock.
    const { arms } = await resultOf("lock", ...config, "--dry-run");
    expect(arms.map(({ name }) => name)).toEqual(expect.arrayContaining(["set-nx", "my-lock"]));
  });
});
