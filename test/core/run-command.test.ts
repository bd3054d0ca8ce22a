import { expect, test, vi } from "vitest";
import { runCommand } from "../../harness/core/run-command.ts";

const sh = (script, options) => runCommand("/bin/sh", ["-c", script], options);

test("runCommand passes stdin and the working directory, and returns the output and exit code unchanged", async () => {
  const ran = await sh("cat; pwd >&2; exit 3", { input: "ä\n", cwd: "/" });
  expect(ran).toEqual({ exitCode: 3, stdout: "ä\n", stderr: "/\n" });
});

test("runCommand's env option replaces the inherited environment", async () => {
  expect((await runCommand("/usr/bin/env", [], { env: { ONLY: "1" } })).stdout).toBe("ONLY=1\n");
});

test("runCommand returns a shell's exit codes for a missing program, a signal and a timeout", async () => {
  expect(await runCommand("/no/such/program", [])).toMatchObject({
    exitCode: 127,
    stderr: expect.stringContaining("ENOENT"),
  });
  expect((await sh("kill -9 $$")).exitCode).toBe(128);
  expect((await sh("trap '' TERM; exec sleep 600", { timeoutMs: 50 })).exitCode).toBe(124);
});

test("runCommand registers its child for cleanup while it runs, and installs no signal handler", async () => {
  const handlers = process.listenerCount("SIGTERM");
  const own = vi.fn(() => process.listenerCount("SIGTERM"));
  const supervisor = { childEnv: { RUN: "r1" }, own, disown: vi.fn() };
  const [pid, run] = (await sh("echo $$ $RUN", { supervisor })).stdout.trim().split(" ");
  expect(run).toBe("r1");
  expect([own.mock.calls, supervisor.disown.mock.calls]).toEqual([[[Number(pid)]], [[Number(pid)]]]);
  expect(own).toHaveReturnedWith(handlers);
});
