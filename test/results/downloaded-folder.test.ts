// @module-tag long
// @module-tag build

import { cpSync, existsSync, readFileSync, rmSync } from "node:fs";
import { join, resolve } from "node:path";
import { parse } from "shell-quote";
import { expect, test } from "vitest";
import { startHarness } from "../support/run-harness.ts";
import { project } from "../support/simulations/project.ts";

const files = { "lock.ts": readFileSync(resolve("examples/lock/lock.ts"), "utf8") };
const ownLock = "--lock ./lock.ts --call withLock(name,ttlMs,work)";

test.each([
  `explore ${ownLock} --schedules 30 --cores 1`,
  `lock ${ownLock} --virtual --ttl 300ms --duration 5s --rounds 1 --skip-tests trials,search`,
  "converge --crdt row-lww --exhaustive --depth 3 --threads 1",
])("the commands of a downloaded result run in another checkout: %s", async (line) => {
  const [ci, laptop] = [project(files), project(files)];
  const out = join(ci, "harness-results/head");
  const { stdout } = await startHarness([...line.split(" "), "--seed", "1", "--out", out], ci);
  const commands = [...stdout.matchAll(/(Replay|Accept): +npx harness (.*)/g)].slice(0, 2);
  expect(commands.map(([, kind]) => kind)).toEqual(["Replay", "Accept"]);
  const folder = join(laptop, "artifact");
  cpSync(out, folder, { recursive: true, verbatimSymlinks: true });
  rmSync(join(ci, "harness-results"), { recursive: true });
  rmSync(join(ci, "lock.ts"));

  for (const [, kind, command] of commands) {
    const { exitCode, stderr } = await startHarness(parse(command) as string[], laptop);
    expect(exitCode, `${command}: ${stderr}`).toBe(kind === "Replay" ? 1 : 0);
  }
  const links = readFileSync(join(folder, "latest/report.html"), "utf8").match(/(?<=href="\.\/)[^"]+/g);
  expect(links).toContain("result.json");
  expect(links.filter((link) => !existsSync(join(folder, "latest", link)))).toEqual([]);
});
