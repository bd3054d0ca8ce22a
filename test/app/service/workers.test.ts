// @module-tag gate

import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { execa } from "execa";
import { expect, onTestFinished, test, vi } from "vitest";
import { registerSecret } from "../../../harness/core/secrets.ts";
import type { Supervisor } from "../../../harness/core/supervisor/parent.ts";
import { Recorder } from "../../../harness/service/record/recorder.ts";
import { keepLine, quotedLines } from "../../../harness/service/shell.ts";
import { startWorkers } from "../../../harness/service/workers.ts";

test("the excerpt of a worker's output keeps an error's message and drops its long stack trace", () => {
  const lines: string[] = [];
  const trace = Array.from({ length: 30 }, (_, index) => `    at load (/app/node_modules/queue/${index}.js:1:1)`);
  for (const line of ["Error: the package ioredis is not installed", ...trace, "Node.js v20"]) keepLine(lines, line);
  expect(quotedLines(lines)).toBe(" Its last lines:\n  Error: the package ioredis is not installed\n  Node.js v20");
});

/** Starts `count` workers that each run `sh -c SCRIPT`. `told` contains the recorded events. */
function startScript(script: string, count: number) {
  const folder = mkdtempSync(join(tmpdir(), "holdfast-workers-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const recorder = new Recorder({ plan: {}, round: 1, now: () => 0 });
  const told = recorder.events;
  const workers = startWorkers({
    supervisor: {
      runId: "workers-test",
      execa,
      childEnv: {},
      own() {},
      disown() {},
    } as Partial<Supervisor> as Supervisor,
    recorder,
    cwd: folder,
    workers: count,
    logOf: (worker) => join(folder, `${worker}`),
    onLine() {},
    hasWorked: () => true,
    programOf: (worker) => ({ command: ["sh", "-c", script], env: { ...process.env, WORKER: `${worker}` } }),
  });
  onTestFinished(() => workers.close());
  return { workers, told, outputOf: (worker: number) => readFileSync(join(folder, `${worker}`), "utf8") };
}

test("a Redis password that a worker prints is redacted in its stored output and its last error", async () => {
  registerSecret("hunter-2");
  const { workers, told, outputOf } = startScript('echo "Error: redis://:hunter-2@host"; exit 3', 1);
  await vi.waitFor(() => expect(told.some(({ outcome }) => outcome === "crashed")).toBe(true), 10_000);
  expect(told.find(({ outcome }) => outcome === "crashed")?.detail?.lastError).toBe("Error: redis://:***@host");
  await vi.waitFor(() => expect(outputOf(1)).toContain("redis://:***@host"), 10_000);
  expect(outputOf(1)).not.toContain("hunter-2");
  await workers.end(1_000);
});

test("a worker that is still running after its shutdown grace period gets SIGKILL, not a second SIGTERM", async () => {
  const code = "process.once('SIGTERM', () => {}); console.log('ready'); setInterval(() => {}, 1000)";
  const { workers, told } = startScript(`exec "${process.execPath}" -e "${code}"`, 1);
  await vi.waitFor(() => expect(workers.lastLines()).toContain("ready"), 10_000);
  await workers.all[0]?.terminate(300);
  expect(told.find(({ outcome }) => outcome === "exited")?.detail.signal).toBe("SIGKILL");
  expect(told.find(({ outcome }) => outcome === "killed")?.detail).toEqual({ ignoredSigterm: true });
});

test("a worker that two faults kill at the same time is restarted only once", async () => {
  const { workers, told } = startScript("exec sleep 60", 1);
  const [worker] = workers.all;
  await Promise.all([worker?.kill(), worker?.kill()]);
  expect(told.filter(({ outcome }) => outcome === "started")).toHaveLength(2);
  await workers.end(1_000);
});

test("a crashed worker is reported with its own last error, not another worker's", async () => {
  const script = 'echo "Error: no queue for $WORKER"; [ $WORKER = 2 ] || exec sleep 60; echo bye; exit 3';
  const { workers, told } = startScript(script, 2);
  await vi.waitFor(() => expect(told.some(({ outcome }) => outcome === "crashed")).toBe(true), 10_000);
  expect(told.find(({ outcome }) => outcome === "crashed")).toMatchObject({
    worker: 2,
    detail: { code: 3, lastError: "Error: no queue for 2" },
  });
  expect(workers.lastLines().filter((line) => line.startsWith("Error"))).toHaveLength(1);
  await workers.end(1_000);
});
