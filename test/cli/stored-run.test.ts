// @module-tag gate

import { mkdirSync, mkdtempSync, realpathSync, rmSync, symlinkSync, utimesSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, expect, test } from "vitest";
import {
  findNewestRun,
  findRunFolder,
  findStoredResult,
  resolveStablePath,
} from "../../harness/commands/stored-run.ts";
import { renderBundleHtml } from "../../reports/html/page.ts";
import { reported } from "../fixtures/results/context.ts";
import { convergeResult } from "../fixtures/results/converge-result.ts";
import { lockResult } from "../fixtures/results/lock-result.ts";

const cwd = realpathSync(mkdtempSync(join(tmpdir(), "holdfast-stored-")));
afterAll(() => rmSync(cwd, { recursive: true }));

test("a path through the latest link resolves to the run's relative path", () => {
  mkdirSync(join(cwd, "results/converge-1"), { recursive: true });
  writeFileSync(join(cwd, "results/converge-1/plan.json"), "{}");
  symlinkSync("converge-1", join(cwd, "results/latest"));
  expect(resolveStablePath("results/latest/plan.json", cwd)).toBe("results/converge-1/plan.json");
  expect(resolveStablePath("./results/converge-1/plan.json", cwd)).toBe("./results/converge-1/plan.json");
  expect(resolveStablePath("../results/latest/plan.json", join(cwd, "results"))).toBe("converge-1/plan.json");
  expect(resolveStablePath("results/latest/none.json", cwd)).toBe("results/latest/none.json");
});

test("a stored run is found by its path, or by its name inside the results folder", () => {
  const find = (named: string) => findRunFolder(named, { cwd, out: "results" });
  const run = join(cwd, "results/converge-1");
  expect(find("results/latest")).toBe(run);
  expect(find("latest")).toBe(run);
  expect(find("converge-1")).toBe(run);
  expect(() => find("converge-2")).toThrow(
    `There is no run at ${join(cwd, "converge-2")}, and no run with that name in ${join(cwd, "results")}.`,
  );
});

test("of two runs that began in the same second, the one that ended later is the latest", () => {
  const runs = ["lock-20270101T120000Z-aaaaaa", "converge-20270101T120000Z-bbbbbb"].map((id) => join(cwd, "ties", id));
  for (const order of [runs, runs.toReversed()]) {
    for (const [seconds, run] of order.entries()) {
      mkdirSync(run, { recursive: true });
      writeFileSync(join(run, "result.json"), "{}");
      utimesSync(join(run, "result.json"), seconds, seconds);
    }
    expect(findNewestRun(join(cwd, "ties"), () => true)).toBe(order.at(-1));
  }
});

function findInPage(name: string, page: string, suffix = "") {
  writeFileSync(join(cwd, name), page);
  return findStoredResult(name + suffix, { cwd, out: "results" }).result;
}

test("harness compare can read a run's result from its HTML report alone", () => {
  const result = lockResult();
  expect(findInPage("alone.html", reported("html", result))).toMatchObject(JSON.parse(JSON.stringify(result)));
});

test("an HTML bundle with several runs requires selecting one", () => {
  const page = renderBundleHtml([lockResult(), convergeResult()]);
  expect(() => findInPage("all.html", page)).toThrow(/Name one of its runs: all.html#1 .*all.html#2/);
  expect(findInPage("all.html", page, "#2").kind).toBe("converge");
});

test("an older HTML report needs its run's result.json in the same folder", () => {
  const result = lockResult();
  const older = reported("html", result).replace(/<template data-result.*/, "");
  expect(() => findInPage("older.html", older)).toThrow("Pass the run's result.json instead");
  writeFileSync(join(cwd, "result.json"), JSON.stringify({ ...result, id: "another" }));
  expect(() => findInPage("older.html", older)).toThrow("Pass the run's result.json instead");
  writeFileSync(join(cwd, "result.json"), JSON.stringify(result));
  expect(findInPage("older.html", older).id).toBe(result.id);
});
