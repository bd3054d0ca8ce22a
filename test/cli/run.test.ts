import { mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import type { CommandIo } from "../../harness/commands/io.ts";
import { type Run, recordRun } from "../../harness/commands/run.ts";
import { UsageError } from "../../harness/core/errors.ts";
import type { BenchResult } from "../../harness/results/bench-schema.ts";
import { createRunFolder, type RunFolder, readResult } from "../../harness/results/store.ts";

let out: string;
beforeEach(() => {
  out = mkdtempSync(join(tmpdir(), "holdfast-run-"));
});
afterEach(() => {
  vi.useRealTimers();
  rmSync(out, { recursive: true });
});

const stored = () => readResult(join(out, "latest"));
const refusal = new UsageError("The module is wrong.");

/** Simulates a run that has already started. `work` records data by adding a warning. */
function record(
  work: (run: Run<"bench">, warnings: string[]) => void,
  { signal = new AbortController().signal, folder }: { signal?: AbortSignal; folder?: RunFolder } = {},
) {
  const ignore = () => {};
  const io: CommandIo = {
    stdout: ignore,
    stderr: ignore,
    setRunFolder: ignore,
    progress: { update: ignore, announce: () => {}, note: ignore, end: ignore },
    environment: {},
    cwd: out,
    argv: [],
    colour: { stdout: false, stderr: false },
    width: 100,
    signal,
  };
  const request = { argv: [], outFolder: out, reporters: [], json: false };
  return recordRun({ kind: "bench", request, io, folder }, async (run) => {
    const warnings: string[] = [];
    const soFar = (statusReason: string): BenchResult => ({
      schema: "harness.result/1",
      kind: "bench",
      ...run.envelope(),
      status: "interrupted",
      statusReason,
      seed: 0,
      config: {},
      replay: "",
      findings: [],
      benchmarks: [],
      warnings,
    });
    run.begin(soFar);
    work(run, warnings);
    return { ...soFar("Done."), status: "passed" };
  });
}

test("a run's result is stored when it begins, while it runs, and when it ends", async () => {
  const seen: unknown[] = [];
  await record((run, warnings) => {
    seen.push(stored());
    warnings.push("one");
    run.save();
    seen.push(stored());
  });
  expect([...seen, stored()]).toMatchObject([
    { status: "interrupted", warnings: [] },
    { status: "interrupted", warnings: ["one"] },
    { status: "passed", warnings: ["one"] },
  ]);
});

test("a running command's progress is saved to its result every few seconds", async () => {
  vi.useFakeTimers({ toFake: ["performance"] });
  const phases: unknown[] = [];
  await record((run) => {
    for (const round of [1, 2, 3]) {
      vi.advanceTimersByTime(3_000);
      run.showAndSave({ phase: `round ${round}`, elapsedMs: 0 });
      phases.push(/round \d/.exec(stored().statusReason)?.[0]);
    }
  });
  expect(phases).toEqual([undefined, "round 2", "round 2"]);
});

test("if a run throws, its result contains the error and the data recorded so far", async () => {
  const error = new Error("A thread died");
  const recorded = await record((_, warnings) => {
    warnings.push("one");
    throw error;
  });
  expect(recorded.error).toBe(error);
  expect(stored()).toMatchObject({ status: "interrupted", statusReason: "A thread died.", warnings: ["one"] });
});

test("a run that a signal interrupts reports no error", async () => {
  const signal = AbortSignal.abort(refusal);
  expect(await record(() => signal.throwIfAborted(), { signal })).toMatchObject({
    error: undefined,
    result: { status: "interrupted" },
  });
});

function refuse(): never {
  throw refusal;
}

test("a run that is rejected before it recorded anything leaves no result folder", async () => {
  await expect(record(refuse)).rejects.toBe(refusal);
  expect(readdirSync(out)).toEqual([]);
});

test.each<[string, (run: Run<"bench">) => void]>([
  ["saved", (run) => run.save()],
  ["wrote a file", (run) => run.folder.writeFile("history.ndjson", "")],
])("a run that is rejected after it %s keeps its result folder", async (_, write) => {
  await record((run) => {
    write(run);
    refuse();
  });
  expect(stored().statusReason).toBe(refusal.message);
});

test("a rejected run never removes an existing run folder that it was given", async () => {
  await record(refuse, { folder: createRunFolder({ out, kind: "bench" }) });
  expect(stored().statusReason).toBe(refusal.message);
});
