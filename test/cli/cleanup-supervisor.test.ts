// @module-tag gate
// @module-tag build

import { type ChildProcessByStdio, spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { existsSync, readFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import { createInterface } from "node:readline";
import type { Readable, Writable } from "node:stream";
import { afterEach, describe, expect, it } from "vitest";
import { makeSupervisedTempFolder, spawnSupervised, startSupervisor } from "../../harness/core/supervisor/parent.ts";
import { identifyProcess, RUN_ID_VARIABLE } from "../../harness/core/supervisor/process-identity.ts";

const fixture = join(import.meta.dirname, "../fixtures/supervisor/orchestrator.ts");

interface Told {
  pids: { supervisor: number; stopped: number; deaf: number; grandchild: number };
  folder: string;
  undone: string;
  report?: { killed: number[]; removed: string[]; failed: string[] };
}

const leftovers: string[] = [];
afterEach(() => {
  for (const path of leftovers.splice(0)) rmSync(path, { force: true });
});

function newRunId(): string {
  return `test-${randomBytes(4).toString("hex")}`;
}

function orchestrator(mode: "own" | "close"): ChildProcessByStdio<Writable, Readable, null> {
  const args = [fixture, newRunId(), mode];
  return spawn(process.execPath, args, { stdio: ["pipe", "pipe", "inherit"] });
}

async function whatItTells(child: { stdout: Readable }): Promise<Told> {
  const [line] = await once(createInterface({ input: child.stdout }), "line");
  const told = JSON.parse(line) as Told;
  leftovers.push(told.undone, `${told.folder}-late`);
  return told;
}

async function until(fact: () => boolean): Promise<void> {
  while (!fact()) await new Promise((resolve) => setTimeout(resolve, 20));
}

function gone(pid: number): boolean {
  return identifyProcess(pid) === undefined;
}

describe("the cleanup supervisor", () => {
  it("kills every child process and removes every folder after the main process gets SIGKILL", async () => {
    const child = orchestrator("own");
    const { pids, folder, undone } = await whatItTells(child);
    expect(Object.values(pids).filter(gone)).toEqual([]);
    expect(existsSync(folder)).toBe(true);

    child.kill("SIGKILL");
    await until(() => Object.values(pids).every(gone));
    await until(() => !existsSync(folder));
    expect(existsSync(undone)).toBe(true);
  });

  it.runIf(process.platform === "linux")(
    "kills a child that was spawned just before the main process died and was never registered",
    async () => {
      const child = orchestrator("own");
      const { pids, folder } = await whatItTells(child);
      child.stdin.write("now\n");
      await until(() => gone(pids.supervisor));
      const late = Number(readFileSync(`${folder}-late`, "utf8"));
      expect(late).toBeGreaterThan(1);
      expect(gone(late)).toBe(true);
    },
  );

  it("the supervisor ignores signals, and exits only when its pipe closes", async () => {
    const child = orchestrator("own");
    const { pids } = await whatItTells(child);
    for (const signal of ["SIGINT", "SIGHUP", "SIGTERM", "SIGQUIT"] as const) process.kill(pids.supervisor, signal);
    await new Promise((resolve) => setTimeout(resolve, 200));
    expect(Object.values(pids).filter(gone)).toEqual([]);
    child.kill("SIGTERM");
    await until(() => Object.values(pids).every(gone));
  });

  it("a clean shutdown removes and reports leftover resources", async () => {
    const child = orchestrator("close");
    const { pids, folder, report } = await whatItTells(child);
    expect(report?.killed).toEqual(expect.arrayContaining([pids.stopped, pids.deaf]));
    expect(report?.removed).toEqual([folder]);
    expect(report?.failed).toEqual([]);
    expect(Object.values(pids).filter((pid) => !gone(pid))).toEqual([]);
    if (child.exitCode === null) await once(child, "exit");
    expect(child.exitCode).toBe(0);
  });

  it("close() cleans nothing if all resources were unregistered, and is idempotent", async () => {
    const supervisor = await startSupervisor({ runId: newRunId() });
    const child = spawnSupervised(supervisor, "true", [], { stdio: "ignore" });
    await child;
    expect(await supervisor.close()).toEqual({ killed: [], removed: [], failed: [] });
    expect(await supervisor.close()).toEqual({ killed: [], removed: [], failed: [] });
    expect(gone(supervisor.pid)).toBe(true);
  });

  it("spawnSupervised throws if the operating system refuses to start a process, but returns ENOENT for a missing program", async () => {
    const supervisor = await startSupervisor({ runId: newRunId() });
    expect(() => spawnSupervised(supervisor, join(process.execPath, "below-a-file"), [])).toThrow("refused to start");
    expect((await spawnSupervised(supervisor, "no-such-program", [])).code).toBe("ENOENT");
    await supervisor.close();
  });

  it("does not kill a process that was unregistered, or one that belongs to another run", async () => {
    const supervisor = await startSupervisor({ runId: newRunId() });
    const other = { env: { ...process.env, [RUN_ID_VARIABLE]: `${supervisor.runId}-other` } };
    const spared = [spawn("sleep", ["60"], other), spawn("sleep", ["60"])];
    try {
      for (const { pid } of spared) supervisor.own(pid!);
      for (const { pid } of spared) supervisor.disown(pid!);
      expect((await supervisor.close()).killed).toEqual([]);
      expect(spared.filter(({ pid }) => gone(pid!))).toEqual([]);
    } finally {
      for (const child of spared) child.kill("SIGKILL");
    }
  });

  it("an unexpected exit of the supervisor is reported", async () => {
    const supervisor = await startSupervisor({ runId: newRunId() });
    process.kill(supervisor.pid, "SIGKILL");
    expect((await supervisor.lost).message).toMatch(/was killed externally \(SIGKILL\)/);
    // With the supervisor dead, the main process does the cleanup.
    const child = spawnSupervised(supervisor, "sleep", ["60"], { stdio: "ignore" });
    const folder = makeSupervisedTempFolder(supervisor);
    const report = await supervisor.close();
    expect(report).toMatchObject({ killed: [child.pid], removed: [folder], failed: [] });
    expect(existsSync(folder)).toBe(false);
  });

  it("a supervisor that fails to start reports the reason", async () => {
    const entry = join(import.meta.dirname, "../fixtures/supervisor/exits-with-3.mjs");
    await expect(startSupervisor({ runId: "x", entry })).rejects.toThrow("did not start: exit code 3");
  });
});
