import { expect, test } from "vitest";
import {
  confirmComparison,
  decideComparisonVerdict,
  regressionNeedsConfirmation,
  suggestThresholdsFromNoise,
} from "../../reports/compare/verdict.ts";

const metric = (verdict, more = {}) => ({ name: "a: p50", metric: "p50", gated: true, verdict, note: null, ...more });
const open = (note, name = "a: p50") => metric("inconclusive", { note, name });
const row = (change, more = {}) => ({ change, group: "a", what: "w", base: "none", ...more });
const comparison = (more) => ({
  metrics: [],
  correctness: [],
  of: "lock",
  head: { status: "passed" },
  rounds: { base: 9, head: 9, needed: 9 },
  ...more,
});
const paired = { paired: true };
const noisy = "too noisy to tell";

test.each([
  [
    { correctness: [row("appeared"), row("worsened")] },
    "broke failed failed",
    "1 failure that the base run did not have",
  ],
  [
    { correctness: [row("appeared"), row("appeared", { base: "not tested there" })] },
    "broke failed failed",
    "2 failures that the base run did not have or did not test for",
  ],
  [{ correctness: [row("worsened"), row("improved")] }, "regressed failed failed", "1 result got worse"],
  [{ metrics: [metric("regressed"), metric("improved")] }, "regressed failed failed", "1 of 2 metrics regressed"],
  [{ head: { status: "interrupted" } }, "inconclusive unknown unknown", "was interrupted"],
  [{ correctness: [row("unknown"), row("improved")] }, "inconclusive passed unknown", "fixed only if"],
  [{ metrics: [metric("unchanged")], lacksRedis: true }, "inconclusive passed unknown", /^Speed was not compared/],
  [{ correctness: [row("improved")] }, "improved passed passed", "1 safety margin improved"],
  [{ metrics: [metric("improved"), metric("unchanged")] }, "improved passed passed", /1 of 2 metrics improved\.$/],
  [{ metrics: [metric("improved"), open(noisy)] }, "improved passed unknown", "improved. Inconclusive: 1 other metric"],
  [{ metrics: [metric("improved"), { gated: false, looksWorse: true }] }, "inconclusive passed unknown", /^$/],
  [{ metrics: [metric("regressed", { gated: false })] }, "unchanged passed passed", /^Performance was not tested/],
  [{ head: { status: "unknown" } }, "unchanged passed passed", /Performance was not tested\.$/],
  [
    { metrics: [metric("unchanged"), metric("unchanged", { name: "x: y → z:  p50" })] },
    "unchanged passed passed",
    /^Tested: p50\.$/,
  ],
  [
    { metrics: [open(noisy), open("other", "a: p90"), open(noisy, "a: p99"), metric("unchanged", { name: "max" })] },
    "inconclusive passed unknown",
    /^Too noisy to tell: p50\/p99\. Other: p90\. For a clearer result, use more --pairs or longer rounds\.$/,
  ],
  [{ metrics: [open("other")] }, "inconclusive passed unknown", /^Other: p50\.$/],
  [
    { metrics: [open("few")], rounds: { base: 9, head: 8, needed: 9 } },
    "inconclusive passed unknown",
    /^Not enough rounds: 8 pairs after the warm-up\. Detecting a change in 1 metric requires 9\. Use --pairs 10\.$/,
  ],
])(
  "a comparison's verdict and status follow from its changed findings and metrics (%j: verdict, status with --allow-inconclusive and default status are '%s')",
  (given, expected, reason) => {
    const { verdict, status, statusReason } = decideComparisonVerdict(comparison(given), {
      ...paired,
      allowInconclusive: true,
    });
    const strictly = decideComparisonVerdict(comparison(given), paired).status;
    expect(`${verdict} ${status} ${strictly}`).toBe(expected);
    expect(statusReason).toMatch(reason);
  },
);

test("a noisy comparison of stored runs does not suggest more pairs of rounds", () => {
  const explain = (more) =>
    decideComparisonVerdict(comparison({ metrics: [open(noisy)], ...more }), { paired: false }).statusReason;
  expect(explain({})).toBe("Too noisy to tell: p50.");
  expect(explain({ rounds: { base: 3, head: 5, needed: 4 } })).toMatch(
    /^Not enough rounds: 3 rounds\. .* requires 4\.$/,
  );
});

test("a comparison's verdict lists the percentiles that had too few samples, and how many they need", () => {
  const few = (name, perRound, needed) => ({ name, gated: false, requests: { perRound, needed } });
  const enough = metric("unchanged", { requests: { perRound: 12, needed: 10 } });
  const metrics = [few("p99", 30, 500), few("p90", 20, 50), few("Q90", 25, 50), enough];
  expect(decideComparisonVerdict(comparison({ metrics }), paired).statusReason).toBe(
    "Tested: p50. Too few samples for p99/p90 and Q90 (20 per round, 500 needed).",
  );
});

test.each([
  [{ metrics: [metric("regressed"), metric("unchanged", { metric: "commands" })] }, true],
  [{ metrics: [metric("regressed"), metric("regressed", { metric: "commands" })] }, false],
  [{ simulated: true }, false],
  [{ verdict: "broke" }, false],
])(
  "a regression needs more rounds to confirm it only if it is a timing regression in a real-time run (%j: %s)",
  (more, isNeeded) => {
    expect(regressionNeedsConfirmation(comparison({ verdict: "regressed", ...more }))).toBe(isNeeded);
  },
);

test("a confirmation run confirms a regression only in the same metric of the same lock", () => {
  const confirm = (...again) =>
    confirmComparison(
      comparison({
        metrics: [metric("regressed"), metric("unchanged", { name: "b" })],
        correctness: [row("remained")],
      }),
      comparison({ metrics: again, correctness: [row("remained"), row("remained", { what: "other" })] }),
      paired,
    );
  const others = [metric("regressed", { name: "b" }), metric("regressed", { metric: "p90" })];
  expect(confirm(...others, metric("regressed"))).toMatchObject({
    confirmed: true,
    status: "failed",
    correctness: [{ what: "w" }, { what: "other" }],
  });
  expect(confirm(...others)).toMatchObject({
    confirmed: false,
    metrics: [{ verdict: "inconclusive", looksWorse: false }, { verdict: "unchanged" }],
  });
  expect(confirm(metric("inconclusive", { looksWorse: true })).metrics[0]).toMatchObject({ looksWorse: true });
});

test("compare --calibrate suggests twice the noise as the threshold of each tested metric with an interval", () => {
  const noise = (lo, hi, more = {}) => metric("unchanged", { lo, hi, ...more });
  const without = [noise(null, 1), noise(1, null), noise(1, 1, { gated: false }), noise(1, 1, { isRange: true })];
  const metrics = [noise(-0.101, 0.02), noise(-0.01, 0.02), ...without];
  expect(suggestThresholdsFromNoise({ metrics } as never)).toMatchObject([
    { noise: 0.101, threshold: 0.21 },
    { noise: 0.02, threshold: 0.05 },
  ]);
});
