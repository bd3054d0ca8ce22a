import { type ChildProcess, spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { describe, expect, it, test } from "vitest";
import {
  identifyProcess,
  isAlive,
  killProcessGroup,
  listProcessesOfRun,
  parseProcStat,
  parsePs,
  RUN_ID_VARIABLE,
  signalProcess,
  withProcessMarker,
} from "../../../harness/core/supervisor/process-identity.ts";

describe("parseProcStat", () => {
  const tail = "S 1 2 2 0 -1 4194560 100 0 0 0 1 2 0 0 20 0 1 0 987654 1 2";

  it("parseProcStat finds state and start time behind a name with spaces and parentheses", () => {
    expect(parseProcStat(`42 (a) b (c) ${tail}`)).toEqual({ startTime: "987654", zombie: false });
  });

  it("parseProcStat detects a zombie process", () => {
    expect(parseProcStat(`42 (node) ${tail.replace("S", "Z")}`)?.zombie).toBe(true);
  });

  it("parseProcStat returns undefined for a truncated line", () => {
    expect(parseProcStat("42 (node) S 1")).toBeUndefined();
  });
});

describe("parsePs", () => {
  it("parsePs extracts the process state and start time", () => {
    expect(parsePs("Ss+  Mon Jan  5 10:11:12 2026\n")).toEqual({
      startTime: "Mon Jan  5 10:11:12 2026",
      zombie: false,
    });
  });

  it("parsePs detects a zombie and a missing process", () => {
    expect(parsePs("Z+   Mon Jan  5 10:11:12 2026\n")?.zombie).toBe(true);
    expect(parsePs("")).toBeUndefined();
  });
});

// macOS and the BSDs use `ps`. That code can also be tested on Linux, because procps accepts the same options.
describe.each(["linux", "darwin"] as const)("identifying a process by its PID and start time on %s", (platform) => {
  it.runIf(process.platform === "linux" || process.platform === platform)(
    "the start time distinguishes processes with the same PID",
    async () => {
      const child = spawn("sleep", ["60"]);
      const identity = identifyProcess(child.pid!, platform);
      expect(identity).toBeDefined();
      expect(isAlive(identity!, platform)).toBe(true);
      expect(isAlive({ pid: identity!.pid, startTime: "another time" }, platform)).toBe(false);

      child.kill("SIGKILL");
      await once(child, "exit");
      expect(isAlive(identity!, platform)).toBe(false);
      expect(identifyProcess(child.pid!, platform)).toBeUndefined();
    },
  );
});

it.runIf(process.platform === "linux")(
  "the scan for a run's processes finds only those with exactly its run id",
  async () => {
    const runId = `marked-test-${process.pid}`;
    const start = (id: string) => spawn("sleep", ["60"], { env: { ...process.env, [RUN_ID_VARIABLE]: id } });
    const children = [start(runId), start(`${runId}0`)];
    try {
      await Promise.all(children.map((child) => once(child, "spawn")));
      expect(listProcessesOfRun(runId).map(({ pid }) => pid)).toEqual([children[0]!.pid]);
    } finally {
      for (const child of children) child.kill("SIGKILL");
    }
    await Promise.all(children.map((child) => child.exitCode ?? child.signalCode ?? once(child, "exit")));
    expect(listProcessesOfRun(runId)).toEqual([]);
  },
);

const canMark = spawnSync("prlimit", ["--version"]).status === 0;

it.runIf(canMark)("the scan for a run's processes finds an orphaned daemon with an empty environment", async () => {
  const runId = `daemon-test-${process.pid}`;
  const script = "env -i setsid sleep 60 >/dev/null 2>&1 & echo $!";
  const shell = withProcessMarker(runId, () => spawn("sh", ["-c", script], { stdio: ["ignore", "pipe", "ignore"] }));
  const [line] = await once(shell.stdout, "data");
  const later = spawn("sleep", ["60"]);
  try {
    if (shell.exitCode === null) await once(shell, "exit");
    expect(listProcessesOfRun(runId).map(({ pid }) => pid)).toEqual([Number(line)]);
  } finally {
    later.kill("SIGKILL");
    process.kill(Number(line), "SIGKILL");
  }
});

/** Starts a process group: a shell as its leader, which echoes one line of input, and a child of that shell. */
async function startGroup(): Promise<{ leader: ChildProcess; member: number }> {
  const script = 'sleep 60 & echo $!; read -r line; echo "$line"; wait';
  const leader = spawn("sh", ["-c", script], { detached: true, stdio: ["pipe", "pipe", "ignore"] });
  const [line] = await once(leader.stdout!, "data");
  return { leader, member: Number(line) };
}

async function untilGone(...pids: number[]): Promise<void> {
  while (pids.some((pid) => identifyProcess(pid))) await new Promise((resolve) => setTimeout(resolve, 5));
}

test("a process that reuses an exited process's PID is not signalled, nor is its group", async () => {
  const { leader, member } = await startGroup();
  const identity = identifyProcess(leader.pid!)!;

  signalProcess({ ...identity, startTime: "earlier" }, "SIGKILL");
  killProcessGroup({ pid: leader.pid, exitCode: 0, signalCode: null } as ChildProcess);
  killProcessGroup({ pid: leader.pid, exitCode: null, signalCode: "SIGKILL" } as ChildProcess);
  leader.stdin!.write("alive\n");
  expect(String((await once(leader.stdout!, "data"))[0])).toBe("alive\n");
  expect(identifyProcess(member)).toBeDefined();

  signalProcess(identity, "SIGKILL");
  await untilGone(leader.pid!, member);
});

test("killing a running child also kills its whole process group", async () => {
  const { leader, member } = await startGroup();
  killProcessGroup(leader);
  await untilGone(leader.pid!, member);
});
