import { cpSync, existsSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";
import { execa } from "execa";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { commandOf, linkPackage, RELEASES, thisPackage } from "./package.ts";

const releases = readdirSync(RELEASES).flatMap((name) => (name.endsWith(".tar.gz") ? basename(name, ".tar.gz") : []));

describe.each(releases)("the files of %s", (release) => {
  let cwd = "";
  beforeAll(async () => {
    cwd = mkdtempSync(join(tmpdir(), "holdfast-"));
    await execa("tar", ["-xzf", join(RELEASES, `${release}.tar.gz`)], { cwd });
    linkPackage(thisPackage, cwd);
  });
  afterAll(() => rmSync(cwd, { recursive: true, force: true }));

  const text = (path: string) => readFileSync(join(cwd, path), "utf8");
  const json = (path: string) => JSON.parse(text(path));
  const stored = (...folders: string[]) => folders.filter((folder) => existsSync(join(cwd, folder)));

  /** A verdict may be corrected, so any verdict will do. A refusal or a crash will not. */
  async function harness(...args: string[]) {
    const ended = await execa("node", [commandOf(thisPackage), ...args], { cwd, reject: false });
    expect(ended.exitCode, `${args.join(" ")}: ${ended.stderr}`).toBeLessThanOrEqual(2);
    return ended;
  }
  const resultOf = async (...args: string[]) => JSON.parse((await harness(...args, "--json")).stdout);

  test("report reads every field of every kind of result, and makes all reports", async () => {
    const folders = stored("lock", "matrix-1", "converge", "converge-1", "bench", "compare", "explore", "app");
    const copy = `export default { onResult: (result) => ({ files: { "read.json": JSON.stringify(result) } }) };`;
    writeFileSync(join(cwd, "copy.mjs"), copy);
    await harness("report", ...folders, "--reporter", "terminal,html,markdown,junit,./copy.mjs");
    for (const folder of folders) {
      // The one migration of results: a seed of generator 1 says so.
      const read = JSON.parse(text(`${folder}/read.json`).replaceAll(" --generator 1", ""));
      expect(read, folder).toMatchObject(json(`${folder}/result.json`));
      expect(text(`${folder}/report.html`)).toContain("</html>");
    }
  });

  test("export reads every field of every event, as text and in the binary form", async () => {
    const eventsIn = (folder: string) =>
      text(`${folder}/history.ndjson`)
        .trimEnd()
        .split("\n")
        .map((line) => JSON.parse(line))
        .filter((line) => !("schema" in line));
    for (const folder of stored("lock", "app")) {
      await harness("export", folder, "--format", "json,csv,jepsen");
      expect(json(`${folder}/history.json`).events).toMatchObject(eventsIn(folder));
    }
    cpSync(join(cwd, "lock"), join(cwd, "binary"), { recursive: true });
    for (const name of ["history.ndjson", "history.json"]) rmSync(join(cwd, "binary", name));
    await harness("export", "binary", "--format", "json");
    expect(json("binary/history.json").events).toMatchObject(eventsIn("lock"));
  });

  test("check finds in the histories what the release found", async () => {
    const counts = ({ arms }: { arms: { name: string; jobs: object }[] }) =>
      arms.map(({ name, jobs }) => ({ name, jobs }));
    expect(counts(await resultOf("check", "lock"))).toMatchObject(counts(json("lock/result.json")));
    expect((await resultOf("check", "matrix-1")).cells).toMatchObject([{ lock: "set-nx", scenario: "slow-job" }]);
    for (const folder of stored("app")) expect((await resultOf("check", folder)).kind).toBe("app");
  });

  test("replay runs a plan, and keeps every field of it", async () => {
    await harness("replay", "lock", "--virtual", "--reporter", "terminal");
    // A plan names built-in workloads by their place in the package that wrote it.
    const withoutPaths = JSON.parse(text("lock/plan.json"), (key, value) => (key === "path" ? undefined : value));
    expect(json("harness-results/latest/plan.json")).toMatchObject(withoutPaths);
  });

  test("compare takes stored results", async () => {
    expect((await resultOf("compare", "lock", "lock")).kind).toBe("compare");
  });

  test("merge joins the cells of a matrix", async () => {
    const { cells } = await resultOf("merge", "matrix-1", "matrix-2");
    expect(cells).toMatchObject(
      [...json("matrix-1/result.json").cells, ...json("matrix-2/result.json").cells].map(
        ({ lock, scenario, verdict }) => ({ lock, scenario, verdict }),
      ),
    );
  });
});
