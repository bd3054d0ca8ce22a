import {
  chmodSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { UsageError } from "../../harness/core/errors.ts";
import { assembleLockResult } from "../../harness/lock/judge-run.ts";
import { readStoredRun, recheckStoredRun } from "../../harness/lock/result/recheck.ts";
import { parseResult } from "../../harness/results/result-schema.ts";
import { createRunFolder, readResult, serializePlan, serializeResult, sha256 } from "../../harness/results/store.ts";
import { lockRunHeadline } from "../../reports/summary/lock.ts";
import { execution, milestone, planOf, runOf } from "../lock/checks/hand-written.ts";
import { meta } from "../lock/result/meta.ts";

let out: string;
beforeEach(() => {
  out = mkdtempSync(join(tmpdir(), "holdfast-store-"));
});
afterEach(() => rmSync(out, { recursive: true, force: true }));

const startedAt = new Date("2026-01-02T03:04:05.678Z");
const plan = planOf();
const early = assembleLockResult({ plan, armRounds: [] }, {}, { ...meta, interrupted: "not yet run" });

describe("run folder", () => {
  test("a run folder is named by kind, UTC time and a short id", () => {
    const first = createRunFolder({ out: join(out, "deep", "er"), kind: "lock", startedAt });
    expect(first.id).toMatch(/^lock-20260102T030405Z-[0-9a-f]{6}$/);
    expect(first.path).toBe(join(out, "deep", "er", first.id));
    expect(readdirSync(first.path)).toEqual([]);
  });

  test("the `latest` symlink points to the newest run that has a result, and a run that never started leaves no folder", () => {
    const latest = () => readlinkSync(join(out, "latest"));
    const first = createRunFolder({ out, kind: "lock", startedAt });
    expect(latest).toThrow(/ENOENT/);
    first.writeResult(early);
    expect(latest()).toBe(first.id);
    const second = createRunFolder({ out, kind: "lock", startedAt });
    expect(latest()).toBe(first.id);
    second.writeResult(early);
    expect(latest()).toBe(second.id);
    second.discard();
    expect(latest()).toBe(first.id);
    first.discard();
    expect(readdirSync(out).filter((name) => name !== ".gitignore")).toEqual([]);
  });

  test("a run folder stores the plan deterministically, and returns its hash", () => {
    const folder = createRunFolder({ out, kind: "lock", startedAt });
    const { file, sha256: hash } = folder.writePlan(plan);
    const text = readFileSync(join(folder.path, file), "utf8");
    expect(text).toBe(serializePlan(planOf()));
    expect(hash).toBe(sha256(text));
  });

  test("a run folder stores each phase's result atomically, leaving no partial file", () => {
    const folder = createRunFolder({ out, kind: "lock", startedAt });
    folder.writeResult(early);
    expect(readResult(folder.path)).toMatchObject({ status: "interrupted", statusReason: "Not yet run." });
    folder.writeResult({ ...early, status: "passed" });
    expect(readResult(join(folder.path, "result.json")).status).toBe("passed");
    expect(readdirSync(folder.path)).toEqual([".gitignore", "result.json"]);
  });

  test("serializing a result throws if it contains NaN or Infinity", () => {
    for (const durationMs of [Number.NaN, Number.POSITIVE_INFINITY]) {
      expect(() => serializeResult({ ...early, durationMs })).toThrow();
    }
    expect(serializeResult(early)).not.toMatch(/NaN|Infinity/);
  });

  test("an unwritable --out folder is rejected with an error that names its path", () => {
    const file = join(out, "file");
    writeFileSync(file, "");
    expect(() => createRunFolder({ out: join(file, "x"), kind: "lock" })).toThrow(UsageError);
    expect(() => createRunFolder({ out: join(file, "x"), kind: "lock" })).toThrow(
      /cannot be written to .*file.*--out/s,
    );
    const locked = join(out, "locked");
    mkdirSync(locked);
    chmodSync(locked, 0o500);
    // Root can write to the folder despite its permissions.
    if (process.getuid?.() !== 0) expect(() => createRunFolder({ out: locked, kind: "lock" })).toThrow(UsageError);
  });
});

describe("reading results", () => {
  test("when a result is read, a missing file, invalid JSON, another document and a damaged result each get a specific error", () => {
    expect(() => readResult(join(out, "nothing"))).toThrow(/There is no result at .*nothing/);
    expect(() => parseResult("{", "r.json")).toThrow(/r\.json cannot be read as a result/);
    expect(() => parseResult("{}", "r.json")).toThrow(/r\.json is not a result: it is a document without the "schema"/);
    const broken = JSON.stringify({ ...early, status: "maybe" });
    expect(() => parseResult(broken, "r.json")).toThrow(/r\.json cannot be read as a result: status: /);
  });

  test("a result file in a newer format is rejected with an error that names both format versions", () => {
    const newer = JSON.stringify({ ...early, schema: "harness.result/2" });
    expect(() => parseResult(newer, "r.json")).toThrow(
      /version 2 of the result format. This version of Holdfast reads up to version 1/,
    );
  });
});

describe("checking a stored run again", () => {
  const events = [
    ...execution({ worker: 1, acquire: [0, 10], release: [500] }),
    ...execution({ worker: 2, attempt: 2, acquire: [90, 100], release: [300] }),
  ];

  test("rechecking an interrupted run recovers its findings from its journals, and keeps it interrupted", async () => {
    const folder = createRunFolder({ out, kind: "lock", startedAt });
    folder.writePlan(plan);
    folder.writeResult(early);
    mkdirSync(join(folder.path, "journals"));
    for (const worker of [1, 2]) {
      const lines = events.filter((event) => event.worker === worker).map((event) => `${JSON.stringify(event)}\n`);
      writeFileSync(join(folder.path, "journals", `${worker}.ndjson`), `${lines.join("")}{"torn`);
    }
    const run = await readStoredRun(folder.path);
    expect(run).toMatchObject({ plan, merged: false });
    expect(run.armRounds).toEqual(runOf(events).armRounds);
    expect(run.torn).toHaveLength(2);

    const { result } = await recheckStoredRun(folder.path, []);
    expect(result.findings[0]).toMatchObject({ check: "exclusion", class: "broken promise" });
    expect(result.status).toBe("interrupted");
    expect(result.statusReason).toContain(
      "Not yet run. Until then: set-nx: Two workers held the same lock at the same time",
    );
    folder.writeResult(result);
    const again = await recheckStoredRun(folder.path, []);
    expect(again.result).toEqual(result);
  });

  describe("when the run was not interrupted", () => {
    const whole = [
      ...execution({ worker: 1, acquire: [0, 10], effect: [20, 30], release: [500] }),
      milestone(600, "drained"),
    ];
    const of = (arm: string) => whole.map((event) => JSON.stringify({ ...event, arm }));
    const events = plan.arms.flatMap(({ name }) => of(name));
    const header = JSON.stringify({
      schema: "harness.history/1",
      runId: "x",
      startedAt: startedAt.toISOString(),
      startedAtMonotonicNs: "0",
      events: events.length,
    });
    const lines = [header, ...events];
    const checked = async (text: string) => {
      const folder = createRunFolder({ out, kind: "lock", startedAt });
      folder.writePlan({ ...plan, rounds: [{ round: 1, order: [0, 1], arrivals: [], faults: [] }] });
      const { armRounds } = runOf(whole);
      const all = plan.arms.flatMap(({ name }) => armRounds.map((each) => ({ ...each, arm: name })));
      folder.writeResult(assembleLockResult({ plan, armRounds: all }, {}, meta));
      writeFileSync(join(folder.path, "history.ndjson"), text);
      return (await recheckStoredRun(folder.path, [])).result;
    };

    test("rechecking a stored run with a complete history gives no warning", async () => {
      expect((await checked(`${lines.join("\n")}\n`)).statusReason).not.toContain("history");
    });

    test.each([
      ["", "The recorded history has no events"],
      [`${header}\n`, "The recorded history has no events"],
      [`${events.join("\n")}\n`, "its first line is missing"],
      [`${lines.join("\n")}\n{"atNs":7`, "its last line was cut off"],
      [`${lines.slice(0, -1).join("\n")}\n`, `it has only ${events.length - 1} of the run's ${events.length} events`],
    ])(
      "rechecking a stored run with a damaged history gives UNKNOWN with a reason and no findings: %#",
      async (text, reason) => {
        const result = await checked(text);
        expect(result).toMatchObject({ status: "unknown", findings: [] });
        expect(result.statusReason).toContain(reason);
        expect(lockRunHeadline(result)).toBe("No verdict.");
      },
    );
  });

  test("reading a stored run whose plan is damaged or missing gives an error that names the file", async () => {
    const folder = createRunFolder({ out, kind: "lock", startedAt });
    await expect(readStoredRun(folder.path)).rejects.toThrow(/There is no plan at .*plan\.json/);
    writeFileSync(join(folder.path, "plan.json"), JSON.stringify({ ...plan, ack: "sometimes" }));
    await expect(readStoredRun(folder.path)).rejects.toThrow(UsageError);
  });
});
