// @module-tag long
// @module-tag build

import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, relative, resolve } from "node:path";
import { execa } from "execa";
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { isAlive } from "../../harness/core/supervisor/process-identity.ts";
import type { ConvergeFailure } from "../../harness/results/converge-schema.ts";
import { childrenIn, startChildren } from "../support/daemons.ts";

const bin = resolve("dist/harness/cli/bin.js");
const fixture = (name: string) => resolve("test/fixtures/converge", name);
let folder: string;

beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), "holdfast-trouble-"));
});
afterEach(() => rmSync(folder, { recursive: true, force: true }));

const harness = (...args: string[]) => execa(process.execPath, [bin, ...args], { cwd: folder, reject: false });
const bad = (fault: string, ...args: string[]) =>
  harness("converge", "--crdt", `${fixture("bad-counter.mjs")}(fault=${fault})`, "--seed", "7", "--ops", "30", ...args);

async function failuresOf(run: ReturnType<typeof harness>): Promise<ConvergeFailure[]> {
  const { stdout, exitCode, stderr } = await run;
  expect(exitCode, stderr).toBe(1);
  return JSON.parse(stdout).crdts[0].failures;
}

test("harness converge gives identical counterexamples for the same seed on one and two threads", async () => {
  const args = ["converge", "--crdt", "field-lww", "--schedules", "40", "--seed", "5", "--json"];
  const once = await failuresOf(harness(...args, "--threads", "1"));
  const again = await failuresOf(harness(...args, "--threads", "1"));
  const onTwo = await failuresOf(harness(...args, "--threads", "2"));
  expect(once.length).toBeGreaterThan(0);
  expect(JSON.stringify(again)).toBe(JSON.stringify(once));
  expect(JSON.stringify(onTwo)).toBe(JSON.stringify(once));
});

describe("harness converge with a faulty CRDT adapter", () => {
  test("reports an exception as a crash, with a minimal counterexample", async () => {
    const [failure] = await failuresOf(bad("throws", "--schedules", "50", "--json"));
    expect(failure).toMatchObject({ oracle: "CRASH", actual: "apply() threw RangeError: the slot is full" });
    expect(failure!.eventsAfter).toBeLessThan(6);
  });

  test("reports a hang at --step-deadline and continues the search", async () => {
    const run = bad("hangs", "--schedules", "3", "--threads", "1", "--step-deadline", "300ms", "--json");
    const failures = await failuresOf(run);
    expect(failures.length).toBeGreaterThan(1);
    expect(failures[0]).toMatchObject({ oracle: "CRASH", actual: "the adapter did not return within 300 ms" });
    expect(failures[0]!.steps.at(-1)!.text).toMatch(/^iad receives m\d from fra$/);
  });

  test("saves the schedule that hung during an exhaustive search as a counterexample", async () => {
    const fault = `${fixture("bad-counter.mjs")}(fault=hangs, at=5)`;
    const args = ["--exhaustive", "--depth", "3", "--step-deadline", "200ms", "--threads", "2", "--json"];
    const { stdout, stderr, exitCode } = await harness("converge", "--crdt", fault, ...args);
    expect(exitCode, stderr).toBe(1);
    const { statusReason, crdts, warnings } = JSON.parse(stdout);
    expect(statusReason).toMatch(/: CRASH\. The search of .* did not finish/);
    const [{ failures, failed, exhaustive }] = crdts;
    expect(failures[0]).toMatchObject({ oracle: "CRASH", actual: "the adapter did not return within 200 ms" });
    expect(failures[0].steps.at(-1).text).toBe("all replicas exchange everything");
    expect(failures[0].steps.map(({ kind }: { kind: string }) => kind)).toContain("deliver");
    expect(failed.CRASH).toBeGreaterThanOrEqual(failures.length);
    expect(exhaustive.exhausted).toBe(false);
    expect(warnings.join()).toMatch(
      /\d schedules hung or crashed their thread\. Their remaining steps, and the parts of the search space after them/,
    );
    const stored = join(folder, "harness-results/latest", failures[0].file);
    expect(JSON.parse(readFileSync(stored, "utf8")).steps).toHaveLength(failures[0].eventsAfter);
  });

  test("reports a hang caused by earlier schedules as NOT-REPEATABLE", async () => {
    const args = ["--schedules", "100", "--threads", "1", "--step-deadline", "300ms", "--json"];
    const failures = await failuresOf(bad("hangs late", ...args));
    expect(failures).toMatchObject([{ oracle: "NOT-REPEATABLE", steps: [] }]);
  });

  test("still produces a result when --step-deadline is only 1 ms", async () => {
    const args = ["--step-deadline", "1ms", "--schedules", "100", "--seed", "3", "--json"];
    const { stdout, stderr, exitCode } = await harness("converge", "--crdt", "pn-counter", ...args);
    expect([0, 1], stderr).toContain(exitCode);
    for (const { oracle } of JSON.parse(stdout).crdts[0].failures) expect(oracle).toBe("NOT-REPEATABLE");
  });

  test("reports a memory leak as an out-of-memory crash", async () => {
    const failures = await failuresOf(bad("leaks", "--schedules", "10000", "--threads", "1", "--json"));
    expect(failures).toMatchObject([{ oracle: "CRASH", actual: expect.stringContaining("ran out of memory") }]);
  });

  test("reports a mutated message as INPUT-MUTATED", async () => {
    const failures = await failuresOf(bad("mutates", "--schedules", "20", "--oracles", "all", "--json"));
    expect(failures.map(({ oracle }) => oracle)).toContain("INPUT-MUTATED");
  });

  test("reports an invalid return value from receive(), and states the valid ones", async () => {
    const [failure] = await failuresOf(bad("answers", "--schedules", "20", "--json"));
    expect(failure).toMatchObject({
      oracle: "CRASH",
      expected: "receive() returns undefined or an error code",
      actual: "receive() returned {taken: true}",
    });
  });

  test.each([0, 1])(
    "redirects the adapter's stdout to stderr so that the JSON stays valid (--threads %i)",
    async (threads) => {
      const { stdout, stderr, exitCode } = await bad("prints", "--schedules", "3", "--threads", `${threads}`, "--json");
      expect(exitCode, stderr).toBe(0);
      expect(JSON.parse(stdout).crdts[0].name).toBe("bad-counter");
      expect(stderr).toContain("a word of its own");
    },
  );

  test("warns when the adapter reads the system clock", async () => {
    const { stdout } = await bad("reads the clock", "--schedules", "3", "--threads", "1", "--json");
    expect(JSON.parse(stdout).warnings.join()).toContain("reads the system clock (Date.now)");
  });

  test("reports nondeterminism first, and writes no counterexample or regression test", async () => {
    const test = join(folder, "drifts.test.ts");
    const { stdout, stderr } = await bad("drifts", "--schedules", "40", "--emit-test", test, "--json");
    const [crdt] = JSON.parse(stdout).crdts;
    expect(crdt.failures[0].oracle).toBe("NOT-REPEATABLE");
    expect(crdt.failures.every(({ file }: { file?: string }) => file === undefined)).toBe(true);
    expect(stderr).toContain("was not written");
    expect(existsSync(test)).toBe(false);
    const text = await bad("drifts", "--schedules", "40");
    expect(text.stdout).toMatch(/1\) The same steps gave a different result/);
  });

  test.runIf(existsSync("/dev/full"))(
    "exits with 69 without blaming the adapter if the --journal disk is full",
    async () => {
      const run = await harness("converge", "--crdt", "pn-counter", "--schedules", "20", "--journal", "/dev/full");
      expect(run.stderr).toMatch(/^\/dev\/full could not be written: there is no space left \(ENOSPC\)\./m);
      expect(run.stderr).not.toContain("    at ");
      expect(run.exitCode).toBe(69);
    },
  );

  test("leaves the last step in the --journal file, and keeps earlier CRDTs' results, if the adapter kills the process", async () => {
    const journal = join(folder, "journal.ndjson");
    const types = ["--crdt", "row-lww", "--crdt", `${fixture("bad-counter.mjs")}(fault=aborts)`];
    const limits = ["--seed", "7", "--ops", "30", "--schedules", "20", "--threads", "1"];
    const { exitCode } = await harness("converge", ...types, ...limits, "--journal", journal);
    expect(exitCode).toBe(137);
    const lines = readFileSync(journal, "utf8").trimEnd().split("\n");
    const last = JSON.parse(lines.at(-1)!);
    const schedule = lines.map((line) => JSON.parse(line)).findLast((line) => "schedule" in line);
    expect(["deliver", "again", "the final exchange"]).toContain(last.kind);
    expect(schedule.index).toBeGreaterThanOrEqual(0);
    expect(last.event).toBeGreaterThanOrEqual(0);
    const latest = join(folder, "harness-results/latest");
    const { status, crdts } = JSON.parse(readFileSync(join(latest, "result.json"), "utf8"));
    expect({ status, crdts }).toMatchObject({ status: "interrupted", crdts: [{ name: "row-lww" }] });
    expect(existsSync(join(latest, crdts[0].failures[0].file))).toBe(true);
  });
});

test("harness converge reports the failures found so far after Ctrl-C", async () => {
  const child = harness("converge", "--crdt", "row-lww", "--time", "60s", "--seed", "7", "--json");
  let interrupted = false;
  for await (const line of child.iterable({ from: "stderr" })) {
    if (interrupted || !/[1-9]\d* violation/.test(line)) continue;
    child.kill("SIGINT");
    interrupted = true;
  }
  const { exitCode, stdout } = await child;
  expect(exitCode).toBe(130);
  const { status, statusReason, crdts } = JSON.parse(stdout);
  expect(status).toBe("failed");
  expect(statusReason).toContain("interrupted");
  expect(crdts[0].failures[0].steps.length).toBeGreaterThan(0);
});

test("one Ctrl-C stops harness converge --threads 0 while an adapter hangs", async () => {
  const child = bad("hangs", "--schedules", "50", "--threads", "0", "--step-deadline", "300ms", "--json");
  const killed = setTimeout(() => child.kill("SIGKILL"), 200_000);
  for await (const line of child.iterable({ from: "stderr" })) {
    if (line.includes("it hangs")) child.kill("SIGINT");
  }
  const { exitCode, stdout, signal } = await child;
  clearTimeout(killed);
  expect(signal).toBeUndefined();
  expect(exitCode).toBe(130);
  expect(JSON.parse(stdout)).toMatchObject({ status: "interrupted", threads: 0 });
});

test("one Ctrl-C stops an exhaustive CRDT search, which reports its partial coverage", async () => {
  const child = harness("converge", "--exhaustive", "--depth", "12", "--time", "10m", "--json");
  let interrupted = false;
  for await (const line of child.iterable({ from: "stderr" })) {
    if (interrupted || !line.includes("% of about")) continue;
    child.kill("SIGINT");
    interrupted = true;
  }
  const { exitCode, stdout } = await child;
  expect(exitCode).toBe(130);
  const { status, statusReason, crdts } = JSON.parse(stdout);
  expect(status).toBe("interrupted");
  expect(statusReason).toContain("the others are not covered");
  expect(crdts[0].exhaustive).toMatchObject({ exhausted: false });
  expect(crdts[0].schedules).toBeGreaterThan(0);
});

test.runIf(process.platform === "linux").each([
  { end: "passes", last: "", expected: { exitCode: 0 } },
  { end: "is killed", last: 'process.kill(process.pid, "SIGKILL");', expected: { exitCode: 137 } },
])("a CRDT adapter's child processes are cleaned up when the run $end", async ({ last, expected }) => {
  writeFileSync(
    join(folder, "starter.mjs"),
    `import * as counter from ${JSON.stringify(fixture("bad-counter.mjs"))};
export function createAdapter() {
  ${startChildren(join(folder, "children"))}
  ${last}
  return counter.createAdapter({});
}`,
  );
  const ended = await harness(
    "converge",
    "--crdt",
    "./starter.mjs",
    "--allow-write",
    ".",
    "--schedules",
    "1",
    "--threads",
    "1",
  );
  const children = childrenIn(join(folder, "children"));
  expect(ended).toMatchObject(expected);
  expect(children).toHaveLength(2);
  // The supervisor has already exited, because it shared the stderr pipe that was awaited.
  expect(children.filter((child) => isAlive(child))).toEqual([]);
});

test("converge() stops its worker threads after an error, so that the calling process can exit", async () => {
  const program = join(folder, "program.mjs");
  writeFileSync(
    program,
    `import { converge } from ${JSON.stringify(resolve("dist/harness/api/library.js"))};
const options = { out: "/proc/nope", crdt: "pn-counter", schedules: 2, threads: 4 };
console.log(await converge(options).catch(({ name }) => name));`,
  );
  const { stdout, exitCode } = await execa(process.execPath, [program], { cwd: folder, timeout: 200_000 });
  expect(stdout).toMatch(/Error$/);
  expect(exitCode).toBe(0);
});

test.each([
  ["torn", (text: string) => text.slice(0, text.length / 2), "its end is missing"],
  [
    "of another version",
    (text: string) => text.replace("counterexample/2", "counterexample/9"),
    "in an unsupported format",
  ],
  ["damaged", (text: string) => text.replace('"regions": 2', '"regions": 1'), "is damaged:\n  - regions"],
])("harness replay rejects a counterexample file that is %s", async (_, spoil, message) => {
  await harness("converge", "--crdt", "row-lww", "--seed", "7", "--index", "0", "--out", "results");
  const [file] = JSON.parse(readFileSync(join(folder, "results/latest/result.json"), "utf8")).crdts[0].failures;
  const text = readFileSync(join(folder, "results/latest", file.file), "utf8");
  writeFileSync(join(folder, "spoilt.json"), spoil(text));
  const { stderr, exitCode } = await harness("replay", "spoilt.json");
  expect(stderr).toContain(message);
  expect(exitCode).toBe(64);
});

test("an exhaustive search that would take years is rejected with an estimate of its size", async () => {
  const { stderr, exitCode } = await harness("converge", "--exhaustive", "--depth", "20");
  expect(stderr).toMatch(
    /A search to depth 20 would run about \d\.\de\+\d+ schedules with 3 regions, and take .* years/,
  );
  expect(exitCode).toBe(64);
});

test("harness converge passes a custom sequence CRDT, and finds a planted ordering bug that needs three replicas", async () => {
  const type = relative(folder, fixture("sequence.ts"));
  const args = ["--schedules", "60", "--seed", "3", "--json"];
  const correct = await harness("converge", "--crdt", type, ...args);
  expect(JSON.parse(correct.stdout).status).toBe("passed");
  const failures = await failuresOf(harness("converge", "--crdt", `${type}(forgetsErased=true)`, ...args));
  expect(failures.map(({ oracle }) => oracle)).toContain("ORDER");
  expect(Math.min(...failures.map(({ eventsAfter }) => eventsAfter))).toBeLessThanOrEqual(8);
});
