// @module-tag long
// @module-tag build

import { execFileSync } from "node:child_process";
import { cpSync, mkdirSync, mkdtempSync, rmSync, symlinkSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { execa } from "execa";
import { afterAll, beforeAll, describe, expect, test } from "vitest";

/** A user's project folder that contains the files of examples/crdts. */
let folder: string;

beforeAll(() => {
  folder = mkdtempSync(join(tmpdir(), "holdfast-languages-"));
  mkdirSync(join(folder, "node_modules"));
  symlinkSync(resolve("."), join(folder, "node_modules", "holdfast"));
  cpSync("examples/crdts", folder, { recursive: true });
});
afterAll(() => rmSync(folder, { recursive: true, force: true }));

const converge = (crdt: string, ...args: string[]) =>
  execa(process.execPath, [resolve("dist/harness/cli/bin.js"), "converge", "--crdt", crdt, "--ops", "20", ...args], {
    cwd: folder,
    reject: false,
  });

function hasPython(): boolean {
  try {
    execFileSync("python3", ["--version"], { stdio: "ignore" });
    return true;
  } catch {
    return false;
  }
}

describe.runIf(hasPython())("the example counter CRDT in Python", () => {
  test("passes harness converge on two threads", async () => {
    const { stdout, exitCode } = await converge("./counter.mjs", "--schedules", "60", "--threads", "2", "--json");
    expect(exitCode).toBe(0);
    expect(JSON.parse(stdout).crdts[0]).toMatchObject({ schedules: 60, failed: {} });
  });

  test("fails as DOUBLE-COUNT in at most six steps when its bug is enabled", async () => {
    const { stdout, exitCode } = await converge(
      "./counter.mjs(mistake=true)",
      "--schedules",
      "60",
      "--seed",
      "1",
      "--json",
    );
    expect(exitCode).toBe(1);
    const [crdt] = JSON.parse(stdout).crdts;
    const failure = crdt.failures.find(({ oracle }: { oracle: string }) => oracle === "DOUBLE-COUNT");
    expect(failure.eventsAfter).toBeLessThanOrEqual(6);
  });
});
