// @module-tag gate

import { afterEach, expect, test } from "vitest";
import { startSupervisor } from "../../harness/core/supervisor/parent.ts";
import { descendantsOf, identifyProcess, isAlive } from "../../harness/core/supervisor/process-identity.ts";
import { startLocalProcess } from "../../harness/lock/run/worker-process.ts";
import { findRedis } from "../../harness/redis/find.ts";
import { startProgram } from "../../harness/service/program.ts";

const actual = process.platform;
const pretend = (value) => Object.defineProperty(process, "platform", { value });
afterEach(() => pretend(actual));

test("on Windows, starting Redis, a worker or a user's program fails immediately with advice to use WSL", async () => {
  pretend("win32");
  const refusal = expect.objectContaining({ exitCode: 69, message: expect.stringContaining("WSL") });
  await expect(findRedis()).rejects.toEqual(refusal);
  expect(() => startLocalProcess(undefined)).toThrow(refusal);
  expect(() => startProgram({})).toThrow(refusal);
});

test("without /proc, stopping a program also kills the workers that it started", async () => {
  const supervisor = await startSupervisor({ runId: `platform-${process.pid}` });
  pretend("darwin");
  try {
    const lines = [];
    const onLine = (line) => lines.push(line);
    // Like npm, this launcher exits on SIGTERM and leaves its worker running.
    const command = ["sleep 60 & echo $!; wait"];
    const program = startProgram({ supervisor, command, cwd: ".", env: process.env, onLine });
    await expect.poll(() => lines, { timeout: 30_000 }).toHaveLength(1);
    const worker = identifyProcess(Number(lines[0]));
    expect(descendantsOf([identifyProcess(program.pid)])).toEqual([worker]);
    expect(descendantsOf([identifyProcess(program.pid)], ({ pid }) => pid !== worker.pid)).toEqual([]);
    expect(await program.end(30_000)).toBe(true);
    expect(isAlive(worker)).toBe(false);
  } finally {
    pretend(actual);
    await supervisor.close();
  }
});
