import { cpSync, existsSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { planMatrixCell } from "../../../harness/lock/matrix/cell-plan.ts";
import { judgeRecordedMatrixCell, recheckMatrixCells } from "../../../harness/lock/matrix/judge-stored.ts";
import { writeMatrixCellOutcome } from "../../../harness/lock/matrix/stored-cells.ts";
import { serializePlan } from "../../../harness/results/store.ts";
import { cellOf, lockOf, scenarioOf, workloads } from "./matrix-under-test.ts";

const header = {
  schema: "harness.history/1",
  runId: "r",
  startedAt: "2026-01-01T00:00:00.000Z",
  startedAtMonotonicNs: "0",
} as const;
const scenarios = (folder: string) => join(folder, "scenarios.mjs");

let folder: string;
beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), "carry-out-"));
  mkdirSync(join(folder, "journals"));
  writeFileSync(
    scenarios(folder),
    `export const scenarioRegistry = [{ name: "s", reach: [{ name: "a word was said", reached: ({ events }) => events.some(({ outcome }) => outcome === "drained") }] }];`,
  );
  writeFileSync(
    join(folder, "plan.json"),
    serializePlan(planMatrixCell(cellOf(lockOf("a"), scenarioOf("s")), workloads)),
  );
});
afterEach(() => rmSync(folder, { recursive: true, force: true }));

const OF_WORKER = {
  ready: { worker: 1, op: "worker", detail: { capabilities: { usesRedis: false } } },
  granted: { worker: 1, op: "acquire", phase: "ok", key: "k1" },
};
const linesOf = (outcomes: readonly string[]) =>
  outcomes.map((outcome, index) =>
    JSON.stringify({
      atNs: index,
      round: 1,
      arm: "a",
      worker: 0,
      op: "round",
      phase: "info",
      outcome,
      ...OF_WORKER[outcome],
    }),
  );

function journal(...outcomes: string[]): void {
  writeFileSync(join(folder, "journals", "orchestrator.ndjson"), `${linesOf(outcomes).join("\n")}\n`);
}

const judge = (scenario = "s") => ({
  scenarios: scenarios(folder),
  scenario,
  fenced: false,
  durationMs: 12,
});

describe("judging a recorded matrix cell", () => {
  test("checking a finished lock-scenario test merges its event journals into one history, and applies the named scenario", async () => {
    journal("ready", "load-start", "granted", "healed", "drained");
    const judgement = await judgeRecordedMatrixCell({ folder, header, judge: judge() });
    expect(judgement).toMatchObject({ outcome: { verdict: "held", durationMs: 12 }, sound: true });
    expect(existsSync(join(folder, "history.ndjson"))).toBe(true);
    expect(existsSync(join(folder, "journals"))).toBe(false);
  });

  test("checking a finished lock-scenario test gives unknown if the scenario did not occur, and marks unresponsive servers as not reusable", async () => {
    journal("load-start", "healed");
    expect((await judgeRecordedMatrixCell({ folder, header, judge: judge() }))?.outcome).toMatchObject({
      verdict: "unknown",
      reason: "A situation that this test requires did not occur: a word was said.",
    });
    mkdirSync(join(folder, "journals"));
    journal("load-start", "no-answer", "healed", "drained");
    expect((await judgeRecordedMatrixCell({ folder, header, judge: judge() }))?.sound).toBe(false);
  });

  test("an aborted lock-scenario test's history is written, but not checked", async () => {
    journal("load-start");
    expect(await judgeRecordedMatrixCell({ folder, header })).toBeUndefined();
    expect(existsSync(join(folder, "history.ndjson"))).toBe(true);
  });

  test("checking a finished lock-scenario test throws for an unknown scenario", async () => {
    journal("load-start");
    await expect(judgeRecordedMatrixCell({ folder, header, judge: judge("t") })).rejects.toThrow("no scenario named t");
  });
});

test("a truncated stored history gives an unknown verdict without findings", async () => {
  const cell = cellOf(lockOf("a"), scenarioOf("s"));
  const own = join(folder, "cells", cell.id);
  mkdirSync(own, { recursive: true });
  cpSync(join(folder, "plan.json"), join(own, "plan.json"));
  writeMatrixCellOutcome(folder, cell, {
    verdict: "broke",
    reason: "It broke.",
    checks: ["lost work"],
    findings: [],
    durationMs: 1,
  });
  const lines = [JSON.stringify({ ...header, events: 3 }), ...linesOf(["load-start", "healed"])];
  writeFileSync(join(own, "history.ndjson"), `${lines.join("\n")}\n`);
  expect((await recheckMatrixCells(folder, [cell], workloads)).get(cell.id)).toMatchObject({
    verdict: "unknown",
    reason: "The history is incomplete: it has only 2 of the run's 3 events.",
    checks: [],
  });
});
