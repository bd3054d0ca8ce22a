// @module-tag gate
// @module-tag build

import { copyFileSync, globSync, realpathSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { shareCommand } from "../support/shared-command.ts";

const { folder: cwd, run } = shareCommand();

const converge = (...more: string[]) => run("converge", "--crdt", "or-set", "--threads", "1", "--seed", "1", ...more);

async function compare(...words: string[]) {
  const { exitCode, stdout, stderr } = await run("compare", ...words, "--out", "harness-results");
  return [exitCode, (stdout + stderr).replace(/\s+/g, " ")];
}

const keepAs = (name: string) => copyFileSync(join(cwd, "harness-results/latest/report.html"), join(cwd, name));

test("compare refuses the same run twice, and a latest run that is not the head's", async () => {
  await converge("--schedules", "200");
  keepAs("base.html");
  expect(await compare("base.html")).toEqual([64, expect.stringContaining("are the same run")]);

  await converge("--schedules", "200");
  const earlier = realpathSync(join(cwd, "harness-results/latest"));
  expect((await converge("--schedules", "many")).exitCode).toBe(64);
  for (const head of ["latest", "harness-results", "harness-results/latest/report.html"])
    expect(await compare("base.html", head)).toEqual([64, expect.stringContaining("is a stale run")]);
  expect((await compare("base.html", earlier))[0]).toBe(0);

  await converge("--schedules", "200");
  expect((await compare("base.html"))[0]).toBe(0);

  await converge("--schedules", "200", "--out", "newer");
  expect(await compare("newer")).toEqual([64, expect.stringContaining("is older than the base")]);
});

test("a trend skips an empty report of an earlier night, but not the newest one", async () => {
  for (const name of ["first.html", "last.html"]) {
    await converge("--schedules", "200");
    keepAs(name);
  }
  writeFileSync(join(cwd, "empty.html"), "");
  const skipped = await compare("first.html", "empty.html", "last.html");
  expect(skipped).toEqual([0, expect.stringContaining("Skipped empty.html")]);
  expect((await compare("first.html", "last.html", "empty.html"))[0]).toBe(64);
});

test("a head with a fraction of the base's search passes only with --force", async () => {
  await converge("--schedules", "1000", "--out", "base");
  await converge("--schedules", "200", "--out", "head");
  expect(await compare("base", "head", "--allow-inconclusive")).toEqual([2, expect.stringContaining("1,000 200")]);
  expect((await compare("base", "head", "--force"))[0]).toBe(0);
  expect((await compare("head", "base"))[0]).toBe(0);
});

test("a trend over a whole results folder counts each run once, and names the run in which a finding began", async () => {
  for (const [seed, crdt] of ["document", "document", "row-lww"].entries())
    await run("converge", "--crdt", crdt, "--schedules", "30", "--threads", "1", "--seed", `${seed}`);
  // The second time, the folder also contains the first comparison.
  for (let time = 0; time < 2; time++) {
    const pages = globSync("harness-results/*", { cwd }).map((folder) => `${folder}/report.html`);
    expect(await compare(...pages.toSorted())).toEqual([1, expect.stringContaining("It began with run 3 of 3")]);
  }
});
