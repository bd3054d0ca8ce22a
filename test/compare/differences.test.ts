import { expect, test } from "vitest";
import { explainWhyNotComparable, listRunSettingDifferences } from "../../reports/compare/compare.ts";
import { appResult } from "../fixtures/results/app-result.ts";
import { compared } from "../fixtures/results/compare-result.ts";
import { convergeResult } from "../fixtures/results/converge-result.ts";
import { exploreResult } from "../fixtures/results/explore-result.ts";
import { lockResult, overlapFinding } from "../fixtures/results/lock-result.ts";
import { simulationResult } from "../fixtures/results/simulation-result.ts";

const results = {
  lock: lockResult({ rounds: 1 }),
  app: appResult(),
  converge: convergeResult(),
  simulation: simulationResult(),
};
const { lock, app, converge } = results;
const stored = { paired: false };
/** Lists the names of the settings that differ. A "!" marks a difference that prevents the comparison. */
const names = (base, head, same?) =>
  listRunSettingDifferences(base, head, same).map(({ what, blocking }) => `${what}${blocking ? "!" : ""}`);
const withOption = (result, key, value) => ({ ...result, config: { ...result.config, [key]: value } });
const on = (machine, result = lock) => ({ ...result, environment: { ...result.environment, ...machine } });

test.each([
  ["lock", "workers", "workers!"],
  ["lock", "out", undefined],
  ["lock", "duration", "duration"],
  ["lock", "allowWrite", "allowWrite"],
  ["lock", "shard", "shard"],
  ["converge", "shard", "shard!"],
  ["lock", "regions", "regions!"],
  ["lock", "skipFaults", "skipFaults!"],
  ["app", "skipFaults", "skipFaults"],
  ["simulation", "bail", "bail"],
  ["app", "bailLater", "bailLater!"],
  ["app", "neverbail", "neverbail!"],
])(
  "a comparison lists an option that differs between runs, and marks it with ! if it makes them incomparable (%s runs, option %s: %s)",
  (kind, key, expected) => {
    const [base, head] = [results[kind], withOption(results[kind], key, "other")];
    expect([names(base, head), names(head, base)]).toEqual(Array(2).fill(expected ? [expected] : []));
    expect(names(base, head, () => true)).toEqual([]);
  },
);

const longRun = (shown, faultsText) => ({ ...lock, parts: { shown }, plan: { ...lock.plan, faultsText } });

test.each([
  ["seed", lock, { ...lock, seed: 1 }],
  ["seed", app, { ...app, seed: 1 }],
  ["kind!", { ...lock, kind: "bench" }, lock],
  ["kind!", lock, { ...lock, kind: "bench" }],
  ["length of a round, ms!", lock, { ...lock, plan: { ...lock.plan, roundMs: 1 } }],
  ["faults as planned!", lock, { ...lock, plan: { ...lock.plan, faultsText: "other" } }],
  [undefined, longRun(1, "worker-stop(target=worker:1)"), longRun(4, "worker-stop(target=worker:2)")],
  ["topology of the run!", lock, { ...lock, topology: "cluster" }],
  ["threads used!", converge, { ...converge, threads: 99 }],
  ["schedule generator", converge, { ...converge, generator: 99 }],
  ["Node, major version!", on({ node: "v20.1.0" }), on({ node: "v22.1.0" })],
  ["Redis, major version!", on({ redis: { version: "7.2.0" } }), on({ redis: undefined })],
  ["CPU", lock, on({ cpu: "other" })],
  ["cores", lock, on({ cores: 99 })],
  [undefined, on({ node: "20.1.0", redis: { version: "7.2.0" } }), on({ node: "20.9.0", redis: { version: "7.4.1" } })],
])("a comparison detects a difference between two runs: %s", (expected, base, head) => {
  expect(names(base, head)).toEqual(expected ? [expected] : []);
});

test("a comparison shows both values of each differing setting, and its error lists only those that make the runs incomparable", () => {
  const base = { ...withOption(lock, "keys", null), tool: { version: "1" } };
  const head = { ...withOption(withOption(lock, "keys", [1]), "x", "y"), tool: { version: "2", commit: "c" } };
  const differences = listRunSettingDifferences(base, head);
  expect(differences.at(-1)).toEqual({ what: "Holdfast", base: "1", head: "2 c", blocking: false });
  expect(explainWhyNotComparable(differences)).toContain("differ in keys: none vs. [1]; x: none vs. y. Use --force");
  expect(explainWhyNotComparable(differences.slice(2))).toBeUndefined();
  expect(compared(base, head, stored).comparable).toBe(false);
  const inTurns = compared(base, head);
  expect([inTurns.comparable, inTurns.differences.map(({ blocking }) => blocking)]).toEqual([
    true,
    [false, false, false],
  ]);
});

test.each([
  [{ generator: 1, replay: "converge" }, "regions"],
  [{ generator: 1, replay: "converge --regions 3" }, "regions!"],
  [{ generator: 2, replay: "converge" }, "regions!"],
])(
  "a stored converge run with --regions 3 is comparable with a default run only if 3 was its own default (%j: %s, where ! means incomparable)",
  (more, expected) => {
    const head = withOption(converge, "regions", undefined);
    expect(names({ ...withOption(converge, "regions", 3), ...more }, head)).toContain(expected);
  },
);

test("comparing runs from different machines gives a warning, except in virtual time", () => {
  const head = on({ cpu: "other", cores: 99 });
  const warnings = (base, other) => compared(base, other, stored).warnings.map((text) => /\((\w+):/.exec(text)[1]);
  expect(warnings(lock, head)).toEqual(["CPU", "cores"]);
  const simulate = (result) => ({ ...result, simulated: true });
  expect(warnings(simulate(lock), simulate(head))).toEqual([]);
  expect(warnings(simulate(lock), head)).toHaveLength(2);
  expect(warnings(simulate(lock), { ...simulate(head), seed: 1 })).toEqual([]);
});

test("a comparison pairs metrics by lock name, unless each run has only one lock", () => {
  const run = (...locks) => lockResult({ rounds: 1, locks });
  const pairs = (base, head) => {
    const { metrics, spectra } = compared(base, head, stored);
    return [...metrics.filter(({ metric }) => metric === "acquire.p50"), ...spectra].map(({ name }) => name);
  };
  expect(pairs(run("a"), run("b"))).toEqual(["a → b: acquire p50", "a: acquire in the rounds", "a: response"]);
  for (const [base, head] of [
    [run("a", "b"), run("b")],
    [run("b"), run("a", "b")],
  ])
    expect(pairs(base, head)).toEqual(["b: acquire p50", "b: acquire in the rounds", "b: response"]);
  const silent = { ...lock, arms: lock.arms.map((arm) => ({ ...arm, acquire: { ...arm.acquire, count: 0 } })) };
  for (const sides of [pairs(lock, silent), pairs(silent, lock)]) expect(sides).not.toContain("set-nx: acquire");
});

test("a comparison lists the tested metrics first, with the worst at the top", () => {
  const benchmark = (name, rounds) => ({ group: "g", name, unit: "ms", better: "lower", p50: 1, rounds });
  const run = (values) => ({
    ...app,
    kind: "bench",
    benchmarks: ["same", "noisy", "faster", "slower"].map((name, index) =>
      benchmark(
        name,
        Array.from({ length: 10 }, (_, round) => values[index] ?? 2 ** (round - 4.5)),
      ),
    ),
  });
  const { metrics } = compared(run([1, 1, 1, 1]) as never, run([1, undefined, 0.5, 2]) as never);
  expect(metrics.map(({ name }) => name)).toEqual(["g: slower", "g: faster", "g: noisy", "g: same"]);
  const gated = compared(lock, lock, stored).metrics.map((metric) => metric.gated);
  expect(gated).toEqual(gated.toSorted().reverse());
});

test("a comparison stores evidence only for new findings, and for at most 40 of them", () => {
  const appeared = (base, head) => compared(base, head, stored).findings;
  const [old, fresh] = [overlapFinding(), { ...overlapFinding(), class: "other" }];
  const head = { ...lock, findings: [old, fresh, { ...fresh, inherent: true }] };
  expect(appeared({ ...lock, findings: [old] }, head)).toEqual([fresh]);
  expect(appeared({ ...converge, findings: [old] }, { ...converge, findings: [fresh, overlapFinding("b")] })).toEqual([
    overlapFinding("b"),
  ]);
  const reset = { ...app.findings[0], fault: "reset" };
  const twoKnown = { ...app, findings: [...app.findings, { ...reset, fault: "refuse" }] };
  expect(appeared(twoKnown, { ...app, findings: [...app.findings, reset] })).toEqual([reset]);
  expect(appeared({ ...app, trials: undefined }, { ...app, findings: [reset] })).toEqual([]);
  const search = exploreResult();
  expect(appeared({ ...search, defects: search.defects.slice(0, 1) }, search)).toEqual([search.findings[1]]);
  for (const [base, finding] of [
    [lock, old],
    [app, reset],
  ]) {
    const many = compared(base, { ...base, findings: Array(41).fill(finding) }, stored);
    expect([many.findings.length, many.head.findings.length]).toEqual([40, 40]);
  }
});

test("a comparison ignores the configured value of the option that --sweep varies", () => {
  const sweep = (workers) => ({ ...lock, config: { ...lock.config, workers }, sweep: { of: "workers", points: [] } });
  expect(compared(sweep(4), sweep(2), stored).differences).toEqual([]);
});

test("two --sweep runs over the same option are compared side by side, even if their round lengths differ", () => {
  const sweep = (of, roundMs) => ({ ...lock, plan: { ...lock.plan, roundMs }, sweep: { of, points: [] } });
  const [base, head] = [sweep("keys", 1), sweep("keys", 2)];
  expect(compared(base, head, stored)).toMatchObject({
    differences: [],
    spectra: [],
    sweeps: { base: base.sweep, head: head.sweep },
  });
  for (const other of [sweep("rate", 1), lock])
    expect(compared(other, base, stored)).toMatchObject({ sweeps: undefined, spectra: [] });
});
