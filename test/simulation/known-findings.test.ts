// @module-tag long
// @module-tag build

import { cpSync, mkdirSync, readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { describe, expect, onTestFinished, test, vi } from "vitest";
import { parse } from "yaml";
import { folderForTest, latestRun, startHarness } from "../support/run-harness.ts";

function project(fixtures: string) {
  const cwd = folderForTest();
  cpSync(fixtures, cwd, { recursive: true });
  writeFileSync(join(cwd, "package.json"), "{}");
  mkdirSync(join(cwd, "node_modules"));
  symlinkSync(resolve("node_modules/ioredis"), join(cwd, "node_modules/ioredis"));
  symlinkSync(resolve("."), join(cwd, "node_modules/holdfast"));
  async function harness(...args: string[]) {
    const { stdout, stderr, exitCode } = await startHarness(args, cwd);
    return { exitCode, stdout, stderr, result: stdout.startsWith("{") ? JSON.parse(stdout) : undefined };
  }
  const entries = () => parse(readFileSync(join(cwd, "harness.known.yaml"), "utf8")).findings;
  return { cwd, harness, entries };
}

function simulation(banned: Record<string, string[]>) {
  const made = project("test/fixtures/known");
  const ban = (lines) => writeFileSync(join(made.cwd, "banned.json"), JSON.stringify(lines));
  ban(banned);
  const search = (faults: string, file = "pay.sim.mjs", ...more: string[]) =>
    made.harness(
      "explore",
      file,
      "--json",
      "--seed",
      "1",
      "--schedules",
      "25",
      "--cores",
      "1",
      "--faults",
      faults,
      ...more,
    );
  return { ...made, ban, search };
}

const outcomes = ({ known }) => known.map(({ faults, outcome }) => `${faults}: ${outcome}`).sort();

describe("accepted (known) findings of a simulation", { timeout: 900_000 }, () => {
  test("after harness accept, a search passes under the same faults, but fails under a new fault, and a replay still fails", async () => {
    const { cwd, harness, entries, search, ban } = simulation({ "is quick": ["slow"] });
    expect((await search("delay-reply,delay-request")).exitCode).toBe(1);
    cpSync(join(latestRun(cwd), "counterexample.json"), join(cwd, "slow.json"));
    expect((await harness("accept", "--reason", "nobody waits")).exitCode).toBe(0);
    expect(entries()).toMatchObject([{ subject: "./pay.sim.mjs", property: "is quick", reason: "nobody waits" }]);

    const green = await search("delay-reply,delay-request");
    expect(green.exitCode).toBe(0);
    expect(green.result.schedules).toBe(25);
    expect(outcomes(green.result)).toEqual(["delay-reply: occurred", "delay-request: occurred"]);
    expect(green.result.properties[0]).toMatchObject({ name: "is quick", state: "violated", isKnown: true });
    expect((await harness("replay", "slow.json")).exitCode).toBe(1);

    const red = await search("delay-reply,worker-stop");
    expect(red.exitCode).toBe(1);
    expect(red.result.counterexample.schedule.faults).toMatchObject([{ name: "worker-stop" }]);

    cpSync(join(cwd, "pay.sim.mjs"), join(cwd, "other.sim.mjs"));
    const both = await search("delay-reply", ".");
    expect(both.result.simulations.map(({ status }) => status)).toEqual(["failed", "passed"]);
    await harness("accept");
    expect((await search("delay-reply", ".")).exitCode).toBe(0);

    ban({ "is quick": [] });
    const fixed = await search("delay-reply");
    expect(outcomes(fixed.result)).toEqual(["delay-reply: no harm", "delay-request: not tested"]);
  });

  test("sharded searches continue past an accepted finding, and the merged result lists it", async () => {
    const { harness, search } = simulation({ "is quick": ["slow"] });
    await search("delay-reply");
    await harness("accept");
    for (const part of [1, 2])
      await search("delay-reply", "pay.sim.mjs", "--shard", `${part}/2`, "--out", `parts/${part}`);
    const { exitCode, result } = await harness("merge", "parts/1/latest", "parts/2/latest", "--json");
    expect([exitCode, outcomes(result)]).toEqual([0, ["delay-reply: occurred"]]);
    expect(result.properties.map(({ state }) => state)).toEqual(["violated", "held", "held", "held"]);
  });

  test("a known violation does not hide a new one in the same schedule, nor in its replay", async () => {
    const { harness, search, ban } = simulation({ first: ["slow"] });
    await search("delay-reply");
    await harness("accept");
    ban({ first: ["slow"], second: ["slow"] });
    const red = await search("delay-reply");
    expect(red.result.counterexample.property).toBe("second");
    const again = await harness("replay", "--json");
    expect([again.exitCode, again.result.counterexample.property]).toEqual([1, "second"]);
  });
});

describe("accepted (known) findings", { timeout: 900_000 }, () => {
  const queue = ["--effect", "sent invoice (\\S+)", "--start", "node enqueue.mjs {id}", "--only-faults", "worker-kill"];

  test("app --virtual: a known lost job does not hide a job that is done twice", async () => {
    const mode = ["--virtual", "--schedules", "40", "--cores", "1"];
    const { harness, entries } = project("test/fixtures/app/virtual");
    const app = (...more: string[]) =>
      harness("app", "--json", "--seed", "1", ...mode, ...queue, ...more, "--", "node", "worker.mjs");
    expect((await app()).exitCode).toBe(1);
    await harness("accept");
    expect(entries()).toMatchObject([
      { command: "app --virtual", property: "exactly once", kind: "lost work", faults: ["worker-kill"] },
    ]);
    expect((await app()).exitCode).toBe(0);
    const twice = await app("--env", "SAFE=1");
    expect([twice.exitCode, twice.result.counterexample.kind]).toEqual([1, "duplicates"]);
  });

  test("harness converge and harness merge pass a CRDT whose finding was accepted, but still fail another buggy CRDT", async () => {
    const { harness } = project("test/fixtures/known");
    const converge = (crdt: string, ...more: string[]) =>
      harness("converge", "--crdt", crdt, "--schedules", "60", "--threads", "1", "--seed", "1", ...more);
    expect((await converge("broken/wall-clock-lww")).exitCode).toBe(1);
    await harness("accept");
    for (const part of [1, 2])
      expect((await converge("broken/wall-clock-lww", "--shard", `${part}/2`, "--out", `parts/${part}`)).exitCode).toBe(
        0,
      );
    const merged = await harness("merge", "parts/1/latest", "parts/2/latest", "--json");
    expect([merged.exitCode, merged.result.known[0].outcome]).toEqual([0, "occurred"]);
    expect((await converge("broken/wall-clock-lww", "--known", "none")).exitCode).toBe(1);
    expect((await converge("broken/wall-clock-lww", "--known", "missing.yaml")).exitCode).toBe(64);
    expect((await converge("broken/tie-keeps-local")).exitCode).toBe(1);
  });
});

test("a lock that fails open passes with any seed once that finding is accepted, while ten other bugs in it still fail", {
  timeout: 900_000,
}, async () => {
  const { harness, entries } = project("test/fixtures/known");
  const explore = (...more) =>
    harness("explore", "--lock", "./fails-open.mjs", "--call", "withLock(name, ttlMs, work)", ...more);
  expect((await explore("--seed", "1", "--time", "1ms")).stdout).toMatch(/harness\saccept/);
  await harness("accept", "--defect", "1");
  expect(entries()).toMatchObject([{ cause: "validity: no key", faults: ["redis-unavailable"] }]);
  for (const seed of ["2", "3"]) expect((await explore("--seed", seed, "--schedules", "250")).exitCode).toBe(0);
  onTestFinished(() => void vi.unstubAllEnvs());
  const bugs =
    "admits-all no-nx check-then-set late-expire short-ttl plain-del get-then-del wrong-token same-token no-await";
  for (const bug of bugs.split(" ")) {
    vi.stubEnv("LOCK_BUG", bug);
    const { exitCode, stdout } = await explore("--seed", "1", "--time", "1ms");
    expect(exitCode, bug).toBe(1);
    if (bug === "get-then-del") expect(stdout).toMatch(/^ +Fix: +Compare the token/m);
  }
});

test.each(["acquire", "release"])(
  "a lock that is accepted as granting every acquire during Redis errors must still use Redis again within five minutes of a failed %s",
  {
    timeout: 900_000,
  },
  async (call) => {
    const { harness } = project("test/fixtures/known");
    onTestFinished(() => void vi.unstubAllEnvs());
    const explore = (breakerMs) => {
      vi.stubEnv("BREAKER_CALL", call);
      vi.stubEnv("BREAKER_MS", String(breakerMs));
      return harness(
        "explore",
        "--lock",
        "./fails-open.mjs",
        "--call",
        "withLock(name, ttlMs, work)",
        "--seed",
        "1",
        "--time",
        "1ms",
      );
    };
    await explore(0);
    await harness("accept");
    const late = await explore(3_000_000);
    expect([late.exitCode, late.stdout]).toEqual([1, expect.stringMatching(/working\s+again\s+for/)]);
    expect(late.stdout).toMatch(/^ +Fix: +Make the lock use Redis again/m);
    expect((await explore(30_000)).exitCode).toBe(0);
  },
);
