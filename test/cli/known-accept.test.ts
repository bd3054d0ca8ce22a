// @module-tag gate

import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, relative } from "node:path";
import { describe, expect, onTestFinished, test, vi } from "vitest";
import { KNOWN_FINDINGS_FILE } from "../../harness/commands/config/common-options.ts";
import { acceptFindingsOfRun } from "../../harness/commands/known/accept.ts";
import { readKnownFindingsFile } from "../../harness/commands/known/file.ts";
import * as counterexamples from "../../harness/commands/simulation/counterexample.ts";
import { RESULT_FILE } from "../../harness/results/store.ts";
import * as searching from "../../harness/simulation/explore/search.ts";
import { appResult } from "../fixtures/results/app-result.ts";
import { benchResult } from "../fixtures/results/bench-result.ts";
import { simulationResult } from "../fixtures/results/simulation-result.ts";

function storedRun(result) {
  const cwd = mkdtempSync(join(tmpdir(), "holdfast-accept-"));
  onTestFinished(() => rmSync(cwd, { recursive: true }));
  writeFileSync(join(cwd, RESULT_FILE), JSON.stringify(result));
  // The tests replace the search in this process.
  const call = { name: "accept", options: { values: { sandbox: false }, origins: {} }, context: { cwd } };
  return {
    cwd,
    accept: (more = {}) =>
      acceptFindingsOfRun({ folder: cwd, path: undefined, reason: "", timeMs: undefined, call, ...more }, {
        cwd,
        progress: { note() {}, end() {} },
      } as never),
    readFaults: (name = KNOWN_FINDINGS_FILE) => readKnownFindingsFile(join(cwd, name)).map(({ faults }) => faults),
  };
}

function withFaults(...faults) {
  const result = appResult();
  return { ...result, findings: faults.map((fault) => ({ ...result.findings[0], fault })) };
}

test.each([
  [
    ["reset", "refuse"],
    [["reset"], ["refuse"]],
  ],
  [["reset", "reset"], [["reset"]]],
  [["reset", null], [[]]],
  [[null, "reset"], [[]]],
])(
  "harness accept turns findings with the faults %j into known-findings entries with the faults %j, and adds nothing when repeated",
  async (faults, expected) => {
    const { accept, readFaults } = storedRun(withFaults(...faults));
    expect(await accept()).toMatch(/^Added \d known finding.*Add a reason for each finding/s);
    expect(await accept()).toContain("has no new finding");
    expect(readFaults()).toEqual(expected);
  },
);

test("harness accept --defect accepts one defect by its number, and lists the defects if the number is wrong", async () => {
  const result = withFaults("reset", "refuse");
  Object.assign(result.findings[1], { check: "lost work", class: "gone" });
  const { accept, readFaults } = storedRun(result);
  await expect(accept({ defect: 3 })).rejects.toThrow(/--defect 3: .* no such defect.*1\) .*2\) /s);
  expect((await accept({ defect: 2 })).match(/^Accepted \d/gm)).toEqual(["Accepted 2"]);
  expect(readFaults()).toEqual([["refuse"]]);
});

test("harness accept adds no entries for a run without findings", async () => {
  const { accept, readFaults } = storedRun(withFaults());
  expect(await accept()).toContain("has no finding");
  expect(readFaults()).toEqual([]);
});

test("harness accept writes to the known-findings file that the run used, unless another is named", async () => {
  const { cwd, accept, readFaults } = storedRun({ ...withFaults("reset"), config: { known: "a.yaml" } });
  expect(await accept({ reason: "rare" })).toContain("Commit the file.");
  await accept({ path: join(cwd, "b.yaml") });
  expect(["a.yaml", "b.yaml", KNOWN_FINDINGS_FILE].map((name) => readFaults(name).length)).toEqual([1, 1, 0]);
  await expect(accept({ path: join(cwd, "absent/c.yaml") })).rejects.toThrow("There is no folder");
});

test("harness accept rejects a benchmark result", async () => {
  await expect(storedRun(benchResult()).accept()).rejects.toThrow("no findings that can be accepted");
});

describe("harness accept repeats the search, to find violations that the accepted finding was hiding", () => {
  const behind = { property: "other", faults: ["reset"], message: "m" };
  const searched = (more = {}) => ({ ...simulationResult(), search: { timeMs: 5, schedules: 7 }, ...more });

  /**
   * Accepts a stored search result, and returns the output and the options that the follow-up searches were called
   * with.
   */
  async function acceptSearch(result, request = {}) {
    const search = vi.spyOn(searching, "searchSimulation").mockResolvedValue({ passedOver: [behind] } as never);
    const read = vi.spyOn(counterexamples, "readCounterexample").mockReturnValue({ simulation: "s" } as never);
    onTestFinished(() => void vi.restoreAllMocks());
    const { cwd, accept, readFaults } = storedRun(result);
    const told = await accept(request);
    const paths = read.mock.calls.map(([path]) => relative(cwd, path));
    return { told, asked: search.mock.calls.map(([, options]) => options), paths, faults: readFaults() };
  }

  test("harness accept repeats the search with the same seed and twice the time and schedules", async () => {
    const { asked, paths, faults } = await acceptSearch(searched());
    const known = [{ faults: ["worker-kill"] }];
    expect(asked).toMatchObject([{ seed: 7, timeMs: 10, schedules: 14, isTimeGiven: false, collects: true, known }]);
    expect([paths, faults]).toEqual([["counterexample.json"], [["worker-kill"], ["reset"]]]);
  });

  test.each([
    [{}, { timeMs: 3 }, { timeMs: 3, isTimeGiven: true, schedules: undefined }],
    [{ search: { timeMs: 5, schedules: 1 } }, {}, { schedules: 1 }],
    [{ search: undefined }, {}, { timeMs: 20_000, schedules: undefined }],
  ])(
    "if the original search used %j and harness accept is given %j, the repeated search uses %j",
    async (stored, request, options) => {
      expect((await acceptSearch(searched(stored), request)).asked).toMatchObject([options]);
    },
  );

  test("harness accept searches each failed simulation of a suite, and skips replays and passes", async () => {
    const members = { a: {}, b: {}, c: { mode: "replay" }, d: { counterexample: undefined } };
    const simulations = Object.entries(members).map(([name, more]) =>
      searched({ simulation: name, folder: `simulations/${name}`, ...more }),
    );
    const { told, asked, paths } = await acceptSearch(searched({ simulations }));
    expect(paths).toEqual(["simulations/a/counterexample.json", "simulations/b/counterexample.json"]);
    expect(asked.map(({ known }) => known.length)).toEqual([1, 1]);
    expect(told).toContain('  b: "other" with reset: m\n');
  });
});
