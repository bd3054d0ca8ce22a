// @module-tag gate

import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, expect, onTestFinished, test } from "vitest";
import { convergeOptionTable } from "../../harness/commands/config/option-tables.ts";
import { makeConvergeRequest } from "../../harness/commands/converge/request.ts";
import { type OptionSource, optionSourceFromFlags, resolveOptions } from "../../harness/core/config/option.ts";

/** Builds a converge request from command-line flags and configuration file options. */
function request(flags: OptionSource["texts"], inFile: OptionSource["texts"] = {}) {
  const file: OptionSource = { kind: "file", nameOf: (key) => `harness.config.ts: converge.${key}`, texts: inFile };
  const options = resolveOptions(convergeOptionTable, [optionSourceFromFlags({ seed: ["1"], ...flags }), file]);
  return makeConvergeRequest(options, { cwd: tmpdir(), argv: [], file: undefined });
}

describe("configuration file options that conflict with the command line", () => {
  test("--schedules overrides the configuration file's time limit", async () => {
    const { plan, replay, config } = await request({ schedules: ["100000"] }, { time: ["10s"] });
    expect(plan).toMatchObject({ schedules: 100_000 });
    expect(plan.timeMs).toBeUndefined();
    expect(replay).not.toContain("--time");
    expect(config).not.toHaveProperty("time");
  });

  test("harness converge --agents ignores the configured time, threads and journal", async () => {
    const agents = ["redis://127.0.0.1:1"];
    const made = await request({ agents, schedules: ["64"] }, { time: ["10s"], threads: ["2"], journal: ["j"] });
    expect(made.plan.timeMs).toBeUndefined();
    expect(made.plan.journal).toBeUndefined();
    expect(made.agents).toMatchObject({ shards: 16 });
  });

  test("search limits from the configuration file do not conflict with --index, --exhaustive or --zoo", async () => {
    const limits = { time: ["10s"], schedules: ["100"], ops: ["20"], crdt: ["pn-counter"] };
    expect((await request({ index: ["7"] }, limits)).plan).toMatchObject({ index: 7 });
    const { plan } = await request({ exhaustive: ["true"], depth: ["3"] }, limits);
    expect(plan).toMatchObject({ exhaustive: { depth: 3 }, timeMs: 10_000 });
    expect(plan.schedules).toBeUndefined();
    expect((await request({ zoo: ["true"] }, limits)).plan.crdts.length).toBeGreaterThan(50);
  });

  test("a random search ignores the configured exhaustive depth", async () => {
    expect((await request({}, { depth: ["6"], shards: ["4"] })).plan.exhaustive).toBeUndefined();
  });

  test("harness converge rejects conflicting options if both are on the command line", async () => {
    const agents = ["redis://127.0.0.1:1"];
    await expect(request({ agents, schedules: ["64"], time: ["10s"] })).rejects.toThrow("remove --time");
    await expect(request({ zoo: ["true"], crdt: ["document"] })).rejects.toThrow("document is not one of them");
    expect((await request({ zoo: ["true"], crdt: ["row-lww"] })).plan.crdts).toHaveLength(1);
    await expect(request({ depth: ["6"] })).rejects.toThrow("requires --exhaustive");
    await expect(request({ exhaustive: ["true"], ops: ["6"] })).rejects.toThrow("remove it");
  });
});

test("two CRDT modules with the same name are told apart by their paths, and a module listed twice runs once", async () => {
  const cwd = mkdtempSync(join(tmpdir(), "holdfast-names-"));
  onTestFinished(() => rmSync(cwd, { recursive: true }));
  for (const folder of ["one", "two"]) {
    mkdirSync(join(cwd, folder));
    writeFileSync(join(cwd, folder, "crdt.mjs"), "export const createAdapter = () => ({});");
  }
  const crdt = ["./one/crdt.mjs", "./two/crdt.mjs", "pn-counter", "pn-counter"];
  const options = resolveOptions(convergeOptionTable, [optionSourceFromFlags({ seed: ["1"], crdt })]);
  const { plan } = await makeConvergeRequest(options, { cwd, argv: [], file: undefined });
  expect(plan.crdts.map(({ name }) => name)).toEqual(["./one/crdt.mjs", "./two/crdt.mjs", "pn-counter"]);
});
