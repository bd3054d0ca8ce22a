// @module-tag long
// @module-tag build

import { existsSync, mkdirSync, readdirSync, readFileSync, realpathSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { execa, execaSync } from "execa";
import { describe, expect, onTestFinished, test } from "vitest";
import { readResult } from "../../harness/results/store.ts";
import { folderForTest, latestRun, leftovers, startHarness, until } from "../support/run-harness.ts";

const args = ["lock", "--duration", "12s", "--seed", "1"];
const temporaryFolders = () => readdirSync(tmpdir()).filter((name) => /^holdfast-[0-9a-f]{12}$/.test(name));

/** Starts a default lock run and waits until its workers have recorded events. */
async function startRun() {
  const cwd = folderForTest();
  const before = temporaryFolders();
  const harness = startHarness(args, cwd);
  const journals = join(latestRun(cwd), "journals");
  await until(
    () =>
      existsSync(journals) && readdirSync(journals).some((name) => readFileSync(join(journals, name)).length > 5_000),
  );
  const ownFolder = temporaryFolders().find((name) => !before.includes(name));
  return { harness, cwd, pid: harness.pid!, ownFolder: join(tmpdir(), ownFolder!) };
}

/** Mounts a small tmpfs inside the folder. Returns undefined if mounting is not possible. */
async function smallDisk(folder: string, size: string): Promise<string | undefined> {
  const disk = join(folder, "disk");
  mkdirSync(disk);
  const mounted = await execa("mount", ["-t", "tmpfs", "-o", `size=${size}`, "tmpfs", disk], { reject: false });
  if (mounted.exitCode !== 0) return undefined;
  onTestFinished(() => void execaSync("umount", ["--lazy", disk], { reject: false }));
  return disk;
}

/** Finds the pid of this run's process whose command line matches, ignoring concurrent runs. */
function processOf(harnessPid: number, program: RegExp): number {
  const found = readdirSync("/proc").find((name) => {
    try {
      const isOfRun = readFileSync(`/proc/${name}/environ`, "utf8").includes(`HOLDFAST_RUN_ID=lock-${harnessPid}-`);
      return isOfRun && program.test(readFileSync(`/proc/${name}/cmdline`, "utf8").replaceAll("\0", " "));
    } catch {
      return false;
    }
  });
  if (found === undefined) throw new Error(`no process of the run matches ${program}`);
  return Number(found);
}

const gone = (pid: number, folder: string) => () => leftovers(pid).length === 0 && !existsSync(folder);

describe("an aborted harness run", () => {
  test("cleans up and leaves a readable result after kill -9 of its main process", async () => {
    const { harness, cwd, pid, ownFolder } = await startRun();
    expect(leftovers(pid).length).toBeGreaterThan(4);
    process.kill(pid, "SIGKILL");
    await harness;
    await until(gone(pid, ownFolder));
    expect(readResult(latestRun(cwd)).status).toBe("interrupted");
    // The duration is recovered from the recorded events.
    const told = await startHarness(["report", "--reporter", "terminal"], cwd);
    expect(told.stdout).toMatch(/seed 1, [\d.]+ m?s in all\./);
    // The recorded events of an interrupted run can still be checked and reported.
    const checked = await startHarness(["check", "--write"], cwd);
    expect(checked.exitCode).toBe(130);
    expect(checked.stdout).toContain("INTERRUPTED");
    expect(readResult(latestRun(cwd)).durationMs).toBeGreaterThan(0);
    const reported = await startHarness(["report", "--reporter", "html,markdown,junit"], cwd);
    expect(reported.exitCode).toBe(0);
    expect(reported.stderr).toMatch(/^Wrote .*report\.html\nWrote .*report\.md\nWrote .*junit\.xml$/);
    expect(readdirSync(latestRun(cwd))).toEqual(expect.arrayContaining(["junit.xml", "report.html", "report.md"]));
    expect(readFileSync(join(latestRun(cwd), "report.html"), "utf8")).toContain("is-interrupted");
  });

  test.each([
    ["SIGINT", 130],
    ["SIGTERM", 143],
  ] as const)("cleans up after %s, saves an interrupted result and exits with %i", async (signal, code) => {
    const { harness, cwd, pid, ownFolder } = await startRun();
    process.kill(pid, signal);
    const { exitCode } = await harness;
    expect(exitCode).toBe(code);
    await until(gone(pid, ownFolder));
    const result = readResult(latestRun(cwd));
    expect(result.status).toBe("interrupted");
    expect(existsSync(join(latestRun(cwd), "history.ndjson"))).toBe(true);
    expect(existsSync(join(latestRun(cwd), "report.html"))).toBe(true);
  });

  test("exits with 130 and cleans up after a second Ctrl-C", async () => {
    const { harness, pid, ownFolder } = await startRun();
    process.kill(pid, "SIGINT");
    process.kill(pid, "SIGINT");
    const { exitCode } = await harness;
    expect(exitCode).toBe(130);
    await until(gone(pid, ownFolder));
  });

  test.each([
    [
      "a worker",
      /lock\/worker\/entry\.js/,
      " was killed externally (SIGKILL). Start the run again; if nobody killed the worker",
    ],
    ["a Redis", /\/node-1\//, "The Redis server node:1 was killed externally (SIGKILL)."],
    ["the witness", /\/witness\//, "The Redis server witness was killed externally (SIGKILL)."],
    ["the proxy", /\/faults\/proxy\/[^ ]*entry\.js/, "The proxy between workers and servers was killed externally"],
  ])("names the killed process, exits with 69 and cleans up after kill -9 of %s", async (_what, program, said) => {
    const { harness, cwd, pid, ownFolder } = await startRun();
    process.kill(processOf(pid, program), "SIGKILL");
    const { exitCode, stderr } = await harness;
    expect(stderr).toContain(said);
    expect(stderr).not.toContain("    at ");
    expect(exitCode).toBe(69);
    await until(gone(pid, ownFolder));
    const result = readResult(latestRun(cwd));
    expect(result.status).toBe("interrupted");
    expect(result.statusReason).toContain(said);
  });

  test("still cleans up after kill -9 of its cleanup process, and reports the kill", async () => {
    const { harness, cwd, pid, ownFolder } = await startRun();
    const supervisor = readdirSync("/proc").find(
      (name) =>
        existsSync(`/proc/${name}/cmdline`) &&
        /supervisor\/entry\.js\0lock-/.test(readFileSync(`/proc/${name}/cmdline`, "utf8")) &&
        readFileSync(`/proc/${name}/cmdline`, "utf8").includes(`lock-${pid}-`),
    );
    process.kill(Number(supervisor), "SIGKILL");
    const { exitCode, stderr } = await harness;
    expect(stderr).toContain("This run's cleanup process (the supervisor) was killed externally (SIGKILL).");
    expect(exitCode).toBe(69);
    await until(gone(pid, ownFolder));
    expect(readResult(latestRun(cwd)).statusReason).toContain("This run's cleanup process");
  });

  test("leaves no process after Ctrl-C while Redis hangs at start-up", async () => {
    const cwd = folderForTest();
    const sleeper = join(cwd, "redis-server");
    writeFileSync(
      sleeper,
      '#!/bin/sh\n[ "$1" = "--version" ] && echo "Redis server v=7.2.4 sha=0 malloc=libc bits=64 build=0" && exit\nexec sleep 60\n',
      { mode: 0o755 },
    );
    const harness = startHarness([...args, "--redis-bin", sleeper], cwd);
    await until(() => leftovers(harness.pid!).some((line) => line.includes("sleep")));
    harness.kill("SIGINT");
    expect((await harness).exitCode).toBe(130);
    await until(() => leftovers(harness.pid!).length === 0);
  });

  test.runIf(process.platform === "linux" && process.getuid?.() === 0)(
    "exits with 69, names the path and keeps a result when the disk fills up",
    async () => {
      const cwd = folderForTest();
      const disk = await smallDisk(cwd, "2m");
      if (disk === undefined) return;
      const load = [
        "--rate",
        "30000",
        "--duration",
        "3s",
        "--rounds",
        "1",
        "--job-time",
        "constant(5ms)",
        "--faults",
        "none",
        "--no-control",
      ];
      const { exitCode, stderr } = await startHarness(["lock", "--out", disk, ...load], cwd);
      expect(stderr).toMatch(
        /disk\/.* could not be written: there is no space left \(ENOSPC\)\. Free some space, or choose another folder with --out/,
      );
      expect(stderr).not.toContain("    at ");
      expect(exitCode).toBe(69);
      const [run] = readdirSync(disk).filter((name) => name.startsWith("lock-"));
      expect(readResult(join(disk, run!)).status).toBe("interrupted");
      expect(readdirSync(join(disk, run!)).filter((name) => name.startsWith("harness-error"))).toEqual([]);
    },
  );

  test.runIf(process.platform === "linux" && process.getuid?.() === 0)(
    "exits with 69 and names the path on a full disk in converge, matrix, compare and bench",
    async () => {
      const cwd = folderForTest();
      const disk = await smallDisk(cwd, "16k");
      if (disk === undefined) return;
      const converge = ["converge", "--crdt", "row-lww", "--schedules", "20", "--seed", "7"];
      expect((await startHarness(converge, cwd)).exitCode).toBe(1);
      const base = realpathSync(latestRun(cwd));
      await startHarness(converge, cwd);
      for (const args of [
        converge,
        ["matrix", "--lock", "set-nx", "--scenario", "slow-job"],
        ["compare", base, latestRun(cwd)],
        ["bench", "clock"],
      ]) {
        const { exitCode, stderr } = await startHarness([...args, "--out", disk], cwd);
        expect(stderr, args[0]).toMatch(
          /disk\/\S+ could not be written: there is no space left \(ENOSPC\)\. Free some space/,
        );
        expect(stderr, args[0]).not.toContain("    at ");
        expect(exitCode, args[0]).toBe(69);
      }
    },
  );
});
