import { describe, expect, it } from "vitest";
import {
  type CleanupSystem,
  cleanUp,
  emptyCleanupRegistry,
  updateCleanupRegistry,
} from "../../../harness/core/supervisor/cleanup.ts";

/** A fake operating system whose processes exist only in a map from process id to start time. */
function fakeSystem(running: Map<number, string>, overrides: Partial<CleanupSystem> = {}) {
  const calls: string[] = [];
  const system: CleanupSystem = {
    isAlive: ({ pid, startTime }) => running.get(pid) === startTime,
    markedProcesses: () => [],
    signal({ pid }, signal) {
      calls.push(`${signal} ${pid}`);
      if (signal === "SIGKILL") running.delete(pid);
    },
    run: async (command) => void calls.push(command.join(" ")),
    removeFolder: async (path) => {
      calls.push(`remove ${path}`);
      return true;
    },
    sleep: async () => {},
    ...overrides,
  };
  return { system, calls };
}

describe("cleanUp", () => {
  it("cleanup sends SIGCONT and SIGKILL, then runs commands, then removes folders", async () => {
    const register = emptyCleanupRegistry();
    register.processes.set(7, { pid: 7, startTime: "a" });
    register.commands.set("", ["umount", "/tmp/x"]);
    register.folders.add("/tmp/x");
    const { system, calls } = fakeSystem(new Map([[7, "a"]]));
    expect(await cleanUp(register, system, 1)).toEqual({ killed: [7], removed: ["/tmp/x"], failed: [] });
    expect(calls).toEqual(["SIGCONT 7", "SIGKILL 7", "umount /tmp/x", "remove /tmp/x"]);
  });

  it("cleanup spares a new process that reuses a registered PID", async () => {
    const register = emptyCleanupRegistry();
    register.processes.set(7, { pid: 7, startTime: "a" });
    const running = new Map([[7, "later"]]);
    const { system, calls } = fakeSystem(running);
    expect((await cleanUp(register, system, 3)).killed).toEqual([]);
    expect(calls).toEqual([]);
    expect(running.has(7)).toBe(true);
  });

  it("cleanup finds a process of the run that appears only in a later poll", async () => {
    let looks = 0;
    const running = new Map<number, string>();
    const { system, calls } = fakeSystem(running, {
      markedProcesses() {
        looks++;
        if (looks === 2) running.set(9, "b");
        return running.has(9) ? [{ pid: 9, startTime: "b" }] : [];
      },
    });
    expect((await cleanUp(emptyCleanupRegistry(), system, 3)).killed).toEqual([9]);
    expect(calls).toEqual(["SIGCONT 9", "SIGKILL 9"]);
    expect(looks).toBe(5);
  });

  it("cleanup reports failed steps and continues with the rest", async () => {
    const register = emptyCleanupRegistry();
    register.processes.set(7, { pid: 7, startTime: "a" });
    register.commands.set("", ["false"]);
    register.folders.add("/tmp/stuck").add("/tmp/gone").add("/tmp/there");
    const { system } = fakeSystem(new Map([[7, "a"]]), {
      signal: () => {},
      run: () => Promise.reject(new Error("exit code 1")),
      removeFolder: async (path) => {
        if (path === "/tmp/stuck") throw new Error("EBUSY");
        return path !== "/tmp/gone";
      },
    });
    expect(await cleanUp(register, system, 1)).toEqual({
      killed: [],
      removed: ["/tmp/there"],
      failed: [
        "Process 7 could not be ended.",
        "false: exit code 1",
        "The folder /tmp/stuck could not be removed: EBUSY",
      ],
    });
  });
});

it("processes, folders and commands can be registered for cleanup, and unregistered", () => {
  const register = emptyCleanupRegistry();
  updateCleanupRegistry(register, { type: "own", pid: 7, startTime: "first" });
  updateCleanupRegistry(register, { type: "own", pid: 8, startTime: "x" });
  updateCleanupRegistry(register, { type: "own-folder", path: "/tmp/a" });
  updateCleanupRegistry(register, { type: "own-folder", path: "/tmp/b" });
  updateCleanupRegistry(register, { type: "own-command", command: ["docker", "rm", "x"] });
  updateCleanupRegistry(register, { type: "own-command", command: ["umount", "y"] });
  expect([...register.processes.keys()]).toEqual([7, 8]);

  updateCleanupRegistry(register, { type: "disown", pid: 8 });
  updateCleanupRegistry(register, { type: "disown-folder", path: "/tmp/a" });
  updateCleanupRegistry(register, { type: "disown-command", command: ["docker", "rm", "x"] });
  expect([...register.processes.values()]).toEqual([{ pid: 7, startTime: "first" }]);
  expect([...register.folders]).toEqual(["/tmp/b"]);
  expect([...register.commands.values()]).toEqual([["umount", "y"]]);
});

it("a reused PID is registered for cleanup with its latest start time", () => {
  const register = emptyCleanupRegistry();
  updateCleanupRegistry(register, { type: "own", pid: 7, startTime: "first" });
  updateCleanupRegistry(register, { type: "own", pid: 7, startTime: "second" });
  expect(register.processes.get(7)).toEqual({ pid: 7, startTime: "second" });
});
