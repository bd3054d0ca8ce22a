import { cpSync, existsSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { execa } from "execa";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { readEmbeddedResults } from "../../harness/results/in-page.ts";
import {
  commandOf,
  failuresOfTests,
  openCommand,
  PAGES,
  REPLICAS,
  releases,
  SIMULATED,
  thisPackage,
  unpack,
  variablesOf,
  WARM,
} from "./package.ts";

/** Job counts without the confidence interval, which older releases computed too narrowly. */
const counts = ({ arms }) => arms.map(({ name, jobs: { duplicateRate95: _, ...jobs } }) => ({ name, jobs }));

describe.each(releases)("files stored by release %s", (release) => {
  let cwd = "";
  let command: ReturnType<typeof openCommand>;
  beforeAll(async () => {
    cwd = await unpack(release);
    command = openCommand(thisPackage, cwd, variablesOf(release));
  });
  afterAll(async () => {
    await command.close();
    rmSync(cwd, { recursive: true, force: true });
  });

  const text = (path: string) => readFileSync(join(cwd, path), "utf8");
  const json = (path: string) => JSON.parse(text(path));
  const stored = (...folders: string[]) => folders.filter((folder) => existsSync(join(cwd, folder)));
  const apps = () => readdirSync(cwd).filter((name) => /^app(-|$)/.test(name));

  /** Runs a command and accepts any verdict, because verdicts may be corrected. Usage errors and crashes fail the test. */
  async function harness(...args: string[]) {
    const ended = await command.run(...args);
    expect(ended.exitCode, `${args.join(" ")}: ${ended.stderr}`).toBeLessThanOrEqual(2);
    return ended;
  }
  const resultOf = async (...args: string[]) => JSON.parse((await harness(...args, "--json")).stdout);

  test("harness report reads every field of every result kind, and writes all report formats", async () => {
    const folders = [
      ...stored("lock", "matrix-1", "converge", "converge-1", "bench", "compare", "explore"),
      ...stored(`${SIMULATED}/lose-reply-twice`, `${SIMULATED}/copied-bullmq`, "simulation"),
      ...stored("lock-virtual", "lock-max", "merged", "suite", "known", `${SIMULATED}/app-rows`),
      ...stored("sweep", "scenario/known", `${SIMULATED}/scenario-half-done`),
      ...stored(`${WARM}/tests-race`, `${WARM}/scenario-race`, `${SIMULATED}/due-missed`, `${REPLICAS}/server`),
      ...apps(),
    ];
    const copy = `export default { onResult: (result) => ({ files: { "read.json": JSON.stringify(result) } }) };`;
    writeFileSync(join(cwd, "copy.mjs"), copy);
    await harness("report", ...folders, "--reporter", "terminal,html,markdown,junit,./copy.mjs");
    for (const folder of folders) {
      expect(json(`${folder}/read.json`), folder).toMatchObject(json(`${folder}/result.json`));
      expect(text(`${folder}/report.html`)).toContain("</html>");
    }
  });

  test("harness export reads every event field from both text and binary histories", async () => {
    // The compared configurations (arms) and their trials run concurrently, so only the event order within each round matters.
    const byArm = (a, b) => String(a.arm).localeCompare(String(b.arm)) || a.round - b.round;
    const eventsIn = (folder: string) =>
      text(`${folder}/history.ndjson`)
        .trimEnd()
        .split("\n")
        .map((line) => JSON.parse(line))
        .filter((line) => !("schema" in line))
        .sort(byArm);
    const exported = (path: string) => json(path).events.sort(byArm);
    for (const folder of ["lock", ...apps()]) {
      await harness("export", folder, "--format", "json,csv,jepsen");
      expect(exported(`${folder}/history.json`)).toMatchObject(eventsIn(folder));
    }
    cpSync(join(cwd, "lock"), join(cwd, "binary"), { recursive: true });
    for (const name of ["history.ndjson", "history.json"]) rmSync(join(cwd, "binary", name));
    await harness("export", "binary", "--format", "json", "--to", "new/folder");
    expect(exported("new/folder/history.json")).toMatchObject(eventsIn("lock"));
  });

  test("harness check reproduces a lock run's job counts and a matrix run's lock/scenario pairs", async () => {
    expect(counts(await resultOf("check", "lock"))).toMatchObject(counts(json("lock/result.json")));
    expect((await resultOf("check", "matrix-1")).cells).toMatchObject([{ lock: "set-nx", scenario: "slow-job" }]);
  });

  test("harness check reproduces an app run's job counts and whether it failed", async () => {
    for (const folder of apps()) {
      const { status, jobs } = json(`${folder}/result.json`);
      const { done, twice, lost } = jobs;
      const checked = await resultOf("check", folder);
      expect(checked, folder).toMatchObject({ kind: "app", jobs: { done, twice, lost } });
      expect(checked.status === "failed", `${folder}: ${checked.statusReason}`).toBe(status === "failed");
    }
  });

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

  test("harness compare accepts the stored lock result", async () => {
    expect((await resultOf("compare", "lock", "lock")).kind).toBe("compare");
  });

  test.runIf(["c265100a", "763a7a41"].includes(release)).each(PAGES)(
    "harness compare treats the report.html of %s like its result.json",
    async (name) => {
      const page = `pages/${name}/report.html`;
      expect(readEmbeddedResults(text(page), page)).toMatchObject([json(`${name}/result.json`)]);
      const { status, findings } = await resultOf("compare", name, name);
      expect(await resultOf("compare", page, name)).toMatchObject({ comparable: true, status, findings });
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

  test("a stored converge plan runs, and warns that its schedules may differ", async () => {
    const { crdts, warnings } = await resultOf("replay", "converge");
    expect(crdts).toMatchObject([{ name: "row-lww", schedules: 200, failed: { "LOST-UPDATE": expect.any(Number) } }]);
    expect(warnings).toContainEqual(expect.stringContaining("these schedules may differ"));
  });

  test("harness merge combines stored converge shards and keeps their counterexamples", async () => {
    const { crdts } = await resultOf("merge", "converge-1", "converge-2");
    const files = (crdt) => crdt.failures.map(({ file }) => file);
    const ofShards = ["converge-1", "converge-2"].flatMap((shard) => files(json(`${shard}/result.json`).crdts[0]));
    expect(crdts[0].schedules).toBe(4);
    expect(files(crdts[0]).sort()).toEqual(ofShards.sort());
    for (const file of ofShards) expect(json(`harness-results/latest/${file}`).crdt.name).toBe("row-lww");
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
    // Tests emitted by older releases fail with an assertion error. Those of newer releases throw the finding's message.
    const ofReplicas = messages.filter(
      (message) => !ofLocks.includes(message) && /^(AssertionError|Error: When )/.test(message),
    );
    expect(ofReplicas, messages.join("\n")).toHaveLength(text("emitted.test.ts").match(/^test\(/gm).length);
    expect(ofLocks, messages.join("\n")).toHaveLength(stored("defect.test.mjs").length);
  });

  test("the configuration, lock and CRDT generated by harness init still work, with environment overrides", async () => {
    const config = ["--config", "init/harness.config.ts", "--reporter", "terminal"];
    const env = { HARNESS_SCHEDULES: "20", HARNESS_THREADS: "0", ...variablesOf(release) };
    const converged = await execa("node", [commandOf(thisPackage), "converge", ...config, "--json"], { cwd, env });
    const names = [...(existsSync(join(cwd, "init/my-replicas.ts")) ? ["my-replicas"] : []), "my-crdt"];
    expect(JSON.parse(converged.stdout).crdts).toMatchObject(
      names.map((name) => ({ name, schedules: 20, failures: [] })),
    );
    // A dry run loads and instantiates each lock.
    const { arms } = await resultOf("lock", ...config, "--dry-run");
    expect(arms.map(({ name }) => name)).toEqual(expect.arrayContaining(["set-nx", "my-lock"]));
  });

  test("harness merge combines stored matrix shards", async () => {
    const { cells } = await resultOf("merge", "matrix-1", "matrix-2");
    expect(cells).toMatchObject(
      [...json("matrix-1/result.json").cells, ...json("matrix-2/result.json").cells].map(
        ({ lock, scenario, verdict }) => ({ lock, scenario, verdict }),
      ),
    );
  });
});
