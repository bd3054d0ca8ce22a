// @module-tag gate

// Property test: making the head run's result worse never improves the exit code of a comparison.
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { compareResultSchema } from "../../harness/results/compare-schema.ts";
import { migrateResult } from "../../harness/results/migrate/result.ts";
import { verdictOf } from "../../harness/verdict/verdict.ts";
import { suggestGitDiff } from "../../reports/summary/compare.ts";
import { appResult } from "../fixtures/results/app-result.ts";
import { benchResult } from "../fixtures/results/bench-result.ts";
import { compared, noisyLockResult } from "../fixtures/results/compare-result.ts";
import { convergeResult } from "../fixtures/results/converge-result.ts";
import { exploreResult } from "../fixtures/results/explore-result.ts";
import { matrixResult } from "../fixtures/results/matrix-result.ts";
import { simulationResult } from "../fixtures/results/simulation-result.ts";

const RANK = { passed: 0, unknown: 1, failed: 2 };
const pick = (items, at) => items[at % items.length];

function sound(result, arm?) {
  const properties = ["progress", "no crash"].map((name) => ({ arm, name, state: "held", tested: { jobs: 9 } }));
  return {
    ...migrateResult(result),
    status: "passed",
    findings: [],
    defects: [],
    counterexample: undefined,
    properties,
  };
}

function makeLock(rounds, form, simulated?) {
  const noisy = noisyLockResult({ seed: 1, rounds, samples: 600 });
  const arm = noisy.arms.at(-1);
  for (const figures of [arm, ...arm.rounds]) {
    Object.assign(figures, { grant: figures.acquire, backlog: { grewBy: 0, arrived: 100 } });
    figures.redisUsage = { commands: 4 * figures.jobs.executed };
    if (form === "hot")
      Object.assign(figures, { cyclesPerSecond: 90, hotKeys: { fairness: 1, longestStarvationMs: 40 } });
  }
  const plan = { ...noisy.plan, hotKeys: form === "hot" ? { count: 1 } : undefined };
  const points = [100, 200].map((value) => ({ ...arm, value }));
  const sweep = ["workers", "rate"].includes(form) ? { of: form, points } : undefined;
  return sound({ ...noisy, arms: [{ ...arm, series: [] }], plan, sweep, simulated }, arm.name);
}

const setState = (state, from) => (head, at) => {
  const row = pick(head.properties, at);
  if (from.includes(row.state)) Object.assign(row, { state, message: "It is so." });
  head.status = verdictOf(head.properties);
};
const ofTable = { untested: setState("not tested", ["held"]), violated: setState("violated", ["held", "not tested"]) };

/** Selects all rounds if `at` is even, and a single round otherwise. */
const some = (rounds, at) => (at % 2 === 0 ? rounds : [pick(rounds, at >> 1)]);
const loadOf = (head, at) => pick(head.sweep?.points ?? head.arms, at >> 2);
const inRounds = (change) => (head, at, factor) => {
  for (const round of some(loadOf(head, at).rounds, at)) change(round, factor);
};
const ofLock = {
  ...ofTable,
  slower: inRounds((round, factor) => {
    for (const latency of [round.acquireOutsideFaults, round.response, round.grant])
      for (const key of ["p50Ms", "p90Ms", "p99Ms"]) latency[key] &&= latency[key] * factor;
  }),
  "fewer requests": inRounds((round, factor) => {
    for (const latency of [round.acquireOutsideFaults, round.response, round.grant])
      latency.count = Math.ceil(latency.count / factor);
  }),
  "more commands": inRounds((round, factor) => {
    round.redisUsage.commands *= factor;
  }),
  "no figures": inRounds((round) => {
    for (const kind of ["acquireOutsideFaults", "response", "grant"]) round[kind] = { count: 0 };
    if (round.hotKeys) round.hotKeys.fairness = null;
  }),
  backlog(head, at) {
    loadOf(head, at).backlog.grewBy = 50;
  },
};
const setCell = (verdict, from) => (head, at) => {
  const cell = pick(head.cells, at);
  if (from.includes(cell.verdict)) cell.verdict = verdict;
};

const [converge, explore, matrix] = [convergeResult(), exploreResult(), matrixResult()];
const KINDS = {
  lock: {
    bases: ["jobs", "hot", "workers", "rate"].flatMap((form) => [makeLock(3, form, true), makeLock(10, form)]),
    harms: ofLock,
  },
  app: { bases: [sound(appResult())], harms: ofTable },
  simulation: { bases: [sound(simulationResult())], harms: ofTable },
  explore: {
    bases: [sound(explore, explore.lock)],
    harms: {
      ...ofTable,
      margin({ margins }, _, factor) {
        margins[0].standsMs /= factor;
      },
    },
  },
  converge: {
    bases: [sound(converge, converge.crdts[0].name)],
    harms: { ...ofTable, "no figures": ({ crdts }) => Object.assign(crdts[0], { schedulesPerSecond: 0 }) },
  },
  matrix: {
    bases: [
      {
        ...matrix,
        status: "passed",
        locks: [],
        cells: matrix.cells.slice(0, 3).map((cell) => ({ ...cell, verdict: "held" })),
      },
    ],
    harms: { untested: setCell("unknown", ["held"]), violated: setCell("broke", ["held", "unknown"]) },
  },
  bench: {
    bases: [
      {
        ...benchResult(),
        benchmarks: [{ ...benchResult().benchmarks[0], better: "higher", rounds: Array(9).fill(50) }],
      },
    ],
    harms: {
      slower: ({ benchmarks: [one] }, _, factor) =>
        Object.assign(one, { rounds: one.rounds.map((value) => value / factor) }),
      "no figures": ({ benchmarks: [one] }) => one.rounds.fill(0),
    },
  },
};

/** Copies a result through JSON, which also separates objects that are shared within the fixtures. */
const copy = (result) => JSON.parse(JSON.stringify(result));

test.each(compareResultSchema.shape.of.options)(
  "making the head run's %s result worse never improves the exit code of a comparison",
  async (kind) => {
    const { bases, harms } = KINDS[kind];
    const step = fc.tuple(fc.constantFrom(...Object.keys(harms)), fc.nat(99), fc.constantFrom(1.03, 1.3, 3, 100));
    const law = fc.property(
      fc.nat(bases.length - 1),
      fc.boolean(),
      fc.array(step, { maxLength: 6 }),
      (index, paired, steps) => {
        const head = copy(bases[index]);
        let before = RANK[compared(bases[index], head, { paired }).status];
        expect(before).toBe(0);
        for (const [name, at, factor] of steps) {
          harms[name](head, at, factor);
          const now = RANK[compared(bases[index], head, { paired }).status];
          expect(now).toBeGreaterThanOrEqual(before);
          before = now;
        }
      },
    );
    await fc.assert(law, { seed: 1, numRuns: 25 * bases.length });
  },
);

test.each(compareResultSchema.shape.of.options)(
  "no comparison of %s results passes with a severe regression",
  (kind) => {
    const { bases, harms } = KINDS[kind];
    for (const [index, base] of bases.entries())
      for (const name of Object.keys(harms).filter((one) => one !== "fewer requests")) {
        const head = copy(base);
        harms[name](head, 0, 100);
        expect
          .soft(compared(base, head).status, `${name} in base ${index}`)
          .toBe(name === "untested" ? "unknown" : "failed");
      }
  },
);

test("a comparison of two runs of one lock is UNKNOWN if the head run lacks a property that the base run checked", () => {
  const [base] = KINDS.explore.bases;
  expect(compared(base, { ...base, properties: base.properties.slice(1) }).status).toBe("unknown");
});

test("a different Holdfast version causes a warning, and is not mistaken for a change in the user's code", () => {
  const [base] = KINDS.explore.bases;
  const result = compared(base, { ...base, tool: { version: "9.0.0", commit: "abcdef012345" } });
  expect(result.warnings).toEqual([expect.stringMatching(/^Holdfast versions differ .* vs. 9.0.0/)]);
  expect(suggestGitDiff(result)).toBeUndefined();
});

test("a comparison is UNKNOWN if a route that passed is now untested or missing", () => {
  const withRoute = (...grades) => ({
    ...KINDS.simulation.bases[0],
    routes: grades.map((grade) => ({ route: "POST /a", grade })),
  });
  const heads = [withRoute("held"), withRoute("left out"), withRoute()];
  expect(heads.map((head) => compared(heads[0], head).status)).toEqual(["passed", "unknown", "unknown"]);
  expect(compared(heads[1], heads[1]).status).toBe("passed");
});
