import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import type { Check } from "../../../../../harness/contracts/check.ts";
import { faultRegistry } from "../../../../../harness/faults/registry.ts";
import { checkRegistry, runChecks, showHarm } from "../../../../../harness/lock/checks/registry.ts";
import { command, execution, runOf } from "./hand-written.ts";

const events = execution({ worker: 1, acquire: [0, 10], release: [20, 21] });

test("every check judges a plain history; those that need a command trace wait for one", () => {
  const names = checkRegistry.map(({ name }) => name);
  expect(new Set(names).size).toBe(names.length);
  expect(runChecks(runOf(events))).toEqual({
    findings: [],
    judged: checkRegistry.filter(({ needsTrace }) => !needsTrace).map(({ name }) => name),
    notJudged: [],
    doubts: [],
  });
  expect(runChecks(runOf([...events, command(5, "SET k1 t1 NX PX 1000")])).judged).toEqual(names);
});

test("an extension is harm only if it hit the key of another worker", () => {
  const extendedBy = (worker: number) => {
    const extension = { ...command(15, "PEXPIRE k1 1000"), detail: { worker } };
    const evidence = [...events, extension];
    return [{ check: "ownership", class: "extended", arm: "lock", count: 1, message: "", evidence }];
  };
  expect(showHarm(extendedBy(1))).toBe(false);
  expect(showHarm(extendedBy(2))).toBe(true);
});

test("a check that throws is named, and spoils nothing else", () => {
  const broken: Check = {
    name: "broken",
    summary: "Throws",
    classes: {},
    check() {
      throw new Error("boom");
    },
  };
  const overlap = [...events, ...execution({ worker: 2, attempt: 2, acquire: [11, 12], release: [30] })];
  const outcome = runChecks(runOf(overlap), [broken, ...checkRegistry]);
  expect(outcome.notJudged).toMatchObject([{ check: "broken", error: expect.stringContaining("boom") }]);
  expect(outcome.findings.map(({ check }) => check)).toContain("exclusion");
});

test("a danger of which nothing came is shown after what did come about", () => {
  const careless = [command(1, "SET k1 t1 NX PX 1000"), command(25, "DEL k1")];
  const checks = (more: typeof events) =>
    runChecks(runOf([...events, ...careless, ...more])).findings.map(({ check, class: kind }) => `${check} ${kind}`);
  const unguarded = "ownership unguarded";
  const late = checks([command(30, "SET k1 t2 NX PX 1000"), command(35, "DEL k1", { by: "10.0.0.9:1" })]);
  expect(late).toContain("ownership deleted");
  expect(late.at(-1)).toBe(unguarded);
});

test("a lock that fails by itself is shown before whatever a fault did to it", () => {
  const finds = (kind: string, gravest: readonly string[]): Check => ({
    name: kind,
    summary: kind,
    classes: { [kind]: { title: kind, why: kind, fix: kind } },
    gravest,
    check: () => [{ check: kind, class: kind, arm: "set-nx", count: 1, message: kind, evidence: [] }],
  });
  const { findings } = runChecks(runOf(events), [finds("broken assumption", []), finds("no key", ["no key"])]);
  expect(findings.map(({ class: kind }) => kind)).toEqual(["no key", "broken assumption"]);
  for (const { classes, gravest = [], lesser = [] } of checkRegistry)
    expect(Object.keys(classes)).toEqual(expect.arrayContaining([...gravest, ...lesser]));
});

test("every class of findings says what happened, why, and what helps", () => {
  for (const { classes, summary } of checkRegistry) {
    expect(summary).not.toMatch(/\.$/);
    for (const { title, why, fix } of Object.values(classes)) {
      expect(title).toMatch(/^[A-Z].*[^.]$/);
      for (const sentences of [why, fix]) expect(sentences).toMatch(/^[A-Z].*\.$/);
    }
  }
});

/** These files choose faults, or make them happen. All others get them from a plan or a history. */
const makers = ["app/trouble.ts", "simulation/server-faults.ts", "lock/explore/"];

test("nobody who judges or runs faults knows them by their names: their effects decide", () => {
  const names = faultRegistry.flatMap(({ name, group }) => (group === "network" ? [] : [name]));
  const root = join(import.meta.dirname, "../../../../../harness");
  const sources = ["lock", "history", "results", "app", "simulation"].flatMap((folder) =>
    readdirSync(join(root, folder), { recursive: true, encoding: "utf8" })
      .map((file) => `${folder}/${file}`)
      .filter((file) => file.endsWith(".ts") && !makers.some((maker) => file.startsWith(maker))),
  );
  for (const folder of ["lock", "history", "results", "app", "simulation"])
    expect(sources.filter((file) => file.startsWith(folder)).length).toBeGreaterThan(5);
  const isKnownIn = (file: string) => {
    const text = readFileSync(join(root, file), "utf8");
    return names.some((name) => text.includes(`"${name}"`));
  };
  expect(sources.filter(isKnownIn)).toEqual([]);
});
