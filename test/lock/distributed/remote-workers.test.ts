// @module-tag long
// @module-tag build

import { execFileSync } from "node:child_process";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { execa } from "execa";
import { describe, expect, onTestFinished, test } from "vitest";
import type { HistoryEvent } from "../../../harness/contracts/history.ts";
import { freePort } from "../../../harness/core/ports.ts";
import { readStoredRun, type StoredRun } from "../../../harness/lock/result/recheck.ts";
import { lockResultSchema } from "../../../harness/results/lock-schema.ts";
import { bin, folderForTest, latestRun, ROUNDS_ONLY, startHarness, until } from "../../support/run-harness.ts";
import { checkNamed } from "../checks/hand-written.ts";

const exclusion = checkNamed("exclusion");

/** How far the remote host's CLOCK_MONOTONIC is ahead, in seconds. */
const AHEAD_S = 100_000;
const token = "token-of-this-test";

function works(...command: [string, ...string[]]): boolean {
  try {
    execFileSync(command[0], command.slice(1), { stdio: "ignore" });
    return true;
  } catch {
    return false;
  }
}

const canSkew = works("unshare", "--time", "--monotonic", String(AHEAD_S), "true");
const skewed = canSkew ? ["unshare", "--time", "--monotonic", String(AHEAD_S)] : [];

/** Emulates a remote host with a network namespace and a veth pair. Returns undefined if they cannot be created. */
function makeHost(): { address: string; enter: string[] } | undefined {
  const name = `hf${process.pid}`;
  const [near, far] = ["10.231.77.1", "10.231.77.2"];
  const ip = (...args: string[]) => works("ip", ...args);
  const remove = () => ip("netns", "del", name) && ip("link", "del", `${name}a`);
  const made =
    ip("netns", "add", name) &&
    ip("link", "add", `${name}a`, "type", "veth", "peer", "name", `${name}b`, "netns", name) &&
    ip("addr", "add", `${near}/30`, "dev", `${name}a`) &&
    ip("link", "set", `${name}a`, "up") &&
    ip("-n", name, "addr", "add", `${far}/30`, "dev", `${name}b`) &&
    ip("-n", name, "link", "set", `${name}b`, "up") &&
    ip("-n", name, "link", "set", "lo", "up");
  onTestFinished(() => void remove());
  return made ? { address: near, enter: ["ip", "netns", "exec", name] } : undefined;
}

/** Runs `harness lock` with one local worker and one remote worker. */
async function runJoined(args: readonly string[], host = "127.0.0.1", enter: readonly string[] = []) {
  const cwd = folderForTest();
  const port = await freePort(host);
  const env = { HARNESS_JOIN_TOKEN: token };
  const fixed = ["--workers", "2", "--remote-workers", "1", "--join-host", host, "--join-port", String(port)];
  const [file, ...rest] = [...enter, ...skewed, process.execPath, bin, "worker", "--join", `${host}:${port}`] as const;
  const joining = execa(file!, rest, { cwd, env, reject: false });
  onTestFinished(() => void joining.kill("SIGKILL"));
  const run = await execa(process.execPath, [bin, "lock", "--json", ...fixed, ...args], { cwd, env, reject: false });
  if (run.stdout === "") throw new Error(`harness lock ended with ${run.exitCode}: ${run.stderr}`);
  const joined = await joining;
  const result = lockResultSchema.parse(JSON.parse(run.stdout));
  return { run, joined, result, stored: await readStoredRun(latestRun(cwd)) };
}

const eventsOf = ({ armRounds }: StoredRun) => armRounds.flatMap(({ events }) => events);
const clocksOf = (stored: StoredRun) =>
  eventsOf(stored).filter(({ op, outcome }) => op === "worker" && outcome === "clock");
const busy = [
  "--keys",
  "1",
  "--concurrency",
  "1",
  "--visibility",
  "500ms",
  "--duration",
  "2s",
  "--rounds",
  "1",
  "--seed",
  "5",
];

/** Shifts the remote worker's events and drops its clock measurements, to imitate an undetected clock offset. */
function laidWrong(stored: StoredRun, byMs: number): StoredRun {
  const change = (event: HistoryEvent): HistoryEvent =>
    event.worker === 2 ? { ...event, atNs: event.atNs + byMs * 1e6 } : event;
  return {
    ...stored,
    armRounds: stored.armRounds.map((armRound) => ({
      ...armRound,
      events: armRound.events
        .filter(({ outcome }) => outcome !== "clock")
        .map(change)
        .sort((a, b) => a.atNs - b.atNs),
    })),
  };
}

/** The signed time between the two workers' closest grants of the same key, in ms. */
function apartMs(grants: readonly HistoryEvent[]): number {
  const [here = [], there = []] = [1, 2].map((worker) => grants.filter((grant) => grant.worker === worker));
  const differences = here.flatMap(({ atNs, key, round }) =>
    there.filter((other) => other.key === key && other.round === round).map((other) => (atNs - other.atNs) / 1e6),
  );
  return differences.reduce((nearest, next) => (Math.abs(next) < Math.abs(nearest) ? next : nearest));
}

describe("a lock run with a remote worker", () => {
  test("reports no false mutual exclusion violation under contention when the hosts' clocks differ", async () => {
    const faults = [
      ROUNDS_ONLY,
      "--faults",
      "worker-stop(at=0.3s, for=0.3s, target=worker:2), worker-kill(at=1s, target=worker:2)",
    ];
    const { result, stored, joined, run } = await runJoined([
      ...busy,
      ...faults,
      "--rate",
      "900",
      "--job-time",
      "constant(5ms)",
    ]);
    expect(run.stderr).toContain("has joined, for worker:2");
    expect(run.stderr + run.stdout).not.toContain(token);
    expect(joined.exitCode).toBe(0);
    expect(result.findings.filter(({ check }) => check === "exclusion" || check === "linearizability")).toEqual([]);
    for (const fault of result.faults) {
      expect(fault).not.toHaveProperty("error");
      expect(fault.injectedAtMs).not.toBeNull();
    }
    const clocks = clocksOf(stored);
    // Three configurations run, and the worker starts twice in each.
    expect(clocks.length).toBeGreaterThanOrEqual(6);
    for (const { detail } of clocks) {
      const { offsetNs, boundNs } = detail as { offsetNs: number; boundNs: number };
      expect(boundNs).toBeGreaterThan(0);
      expect(boundNs).toBeLessThan(1e9);
      // Each host measures time from its own start, so the offset does not reveal the skew. A wrong offset would
      // distort event times.
      expect(Number.isFinite(offsetNs)).toBe(true);
    }
    const grants = eventsOf(stored).filter(
      ({ op, phase, arm }) => op === "acquire" && phase === "ok" && arm === "set-nx",
    );
    expect(new Set(grants.map(({ worker }) => worker))).toEqual(new Set([1, 2]));
    // Show that the check can fail: a wrong clock offset that aligns two consecutive grants must be reported.
    expect(exclusion.check(stored)).toEqual([]);
    expect(exclusion.check(laidWrong(stored, apartMs(grants)))).not.toEqual([]);
  });

  test("detects two simultaneous lock holders across a network namespace", async (context) => {
    const host = makeHost();
    if (!host) context.skip("no network namespace can be made here");
    const short = [
      "--rate",
      "240",
      "--arrivals",
      "constant",
      "--on-skip",
      "drop",
      "--ttl",
      "200ms",
      "--job-time",
      "constant(700ms)",
      ROUNDS_ONLY,
      "--faults",
      "worker-stop(at=0.5s, for=0.3s)",
    ];
    const { result, stored, joined } = await runJoined([...busy, ...short], host!.address, host!.enter);
    expect(joined.exitCode).toBe(0);
    const finding = result.findings.find(({ check }) => check === "exclusion");
    expect(finding).toMatchObject({ class: "expired hold", arm: "set-nx" });
    const workers = new Set(finding!.evidence.filter(({ op }) => op === "acquire").map(({ worker }) => worker));
    expect(workers).toEqual(new Set([1, 2]));
    const worst = Math.max(...clocksOf(stored).map(({ detail }) => Number(detail?.boundNs)));
    const longest = /for ([\d.]+) (ms|s)/.exec(finding!.message)!;
    expect(Number(longest[1]) * (longest[2] === "s" ? 1e9 : 1e6)).toBeGreaterThan(worst);
  });

  test("fails if the user's lock file is missing on the remote host", async () => {
    const cwd = folderForTest();
    writeFileSync(join(cwd, "mine.mjs"), "export const createLock = () => { throw new Error('here'); };");
    const port = await freePort("127.0.0.1");
    const env = { HARNESS_JOIN_TOKEN: token };
    const other = execa(process.execPath, [bin, "worker", "--join", `127.0.0.1:${port}`], {
      cwd: folderForTest(),
      env,
      reject: false,
    });
    const args = ["--lock", "./mine.mjs", "--workers", "1", "--remote-workers", "1", "--join-port", String(port)];
    const run = await execa(process.execPath, [bin, "lock", ...args], { cwd, env, reject: false });
    expect(run.stderr).toContain("is missing on this machine");
    expect(run.exitCode).not.toBe(0);
    expect((await other).exitCode).toBe(0);
  });
});

test("a lock run exits with 69 and keeps its history when a remote worker's host disconnects", async () => {
  const cwd = folderForTest();
  const port = await freePort("127.0.0.1");
  const env = { HARNESS_JOIN_TOKEN: token };
  const host = execa(process.execPath, [bin, "worker", "--join", `127.0.0.1:${port}`], { cwd, env, reject: false });
  const args = ["--workers", "2", "--remote-workers", "1", "--join-port", String(port), "--duration", "60s"];
  const run = execa(process.execPath, [bin, "lock", ...args], { cwd, env, reject: false });
  let said = "";
  run.stderr.on("data", (text) => {
    said += text;
  });
  await until(() => said.includes("running workers"));
  host.kill("SIGKILL");
  const { exitCode, stderr } = await run;
  expect(stderr).toContain("disconnected");
  expect(exitCode).toBe(69);
  expect((await readStoredRun(latestRun(cwd))).armRounds.length).toBeGreaterThan(0);
});

test("harness worker --join is rejected if its token is wrong", async () => {
  const cwd = folderForTest();
  const port = await freePort("127.0.0.1");
  const run = startHarness(
    ["lock", "--remote-workers", "1", "--join-port", String(port), "--join-token", "right"],
    cwd,
  );
  onTestFinished(() => void run.kill("SIGINT"));
  const { stderr, exitCode } = await startHarness(
    ["worker", "--join", `127.0.0.1:${port}`, "--join-token", "wrong"],
    cwd,
  );
  expect(stderr).toContain("the token does not match this run");
  expect(exitCode).toBe(69);
  run.kill("SIGINT");
  expect((await run).exitCode).toBe(130);
});
