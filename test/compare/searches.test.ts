import { expect, test } from "vitest";
import type { ExploreResult } from "../../harness/results/explore-schema.ts";
import { compareHeadline } from "../../reports/summary/compare.ts";
import { compared } from "../fixtures/results/compare-result.ts";
import { exploreResult } from "../fixtures/results/explore-result.ts";

/** Builds a search result without defects, with these tolerance margins in ms. */
const search = (margins: Record<string, number>): ExploreResult => ({
  ...exploreResult(),
  findings: [],
  defects: [],
  margins: Object.entries(margins).map(([fault, standsMs]) => ({ fault, told: "", standsMs, breaksMs: standsMs + 50 })),
});

const compare = (base: ExploreResult, head: ExploreResult) => compared(base, head, { paired: false });
const stop = { "worker-stop": 900 };

test.each([
  [stop, { "worker-stop": 850 }, "passed", "Nothing got worse: no new failure."],
  [stop, { "worker-stop": 800 }, "failed", "The change is worse: margin for worker-stop went from 0.9 s to 0.8 s."],
  [
    { "worker-stop": 0 },
    stop,
    "passed",
    "Nothing got worse. The change is better: margin for worker-stop went from 0 s to 0.9 s.",
  ],
  [
    { "worker-kill": 9_000 },
    { "worker-kill": 5_000 },
    "passed",
    "Nothing got worse. The change is better: wait after worker-kill went from 9 s to 5 s.",
  ],
  [
    stop,
    { ...stop, "worker-kill": 5_000 },
    "failed",
    "The change is worse: wait after worker-kill went from about 1 s to 5 s.",
  ],
])(
  "a comparison fails if a lock tolerates only shorter faults, or recovers more slowly after a worker kill (from %o to %o)",
  (base, head, status, headline) => {
    const result = compare(search(base), search(head));
    expect([result.status, compareHeadline(result)]).toEqual([status, headline]);
  },
);

test("a tolerated fault duration that only one of two compared searches measured causes a warning, not a failure", () => {
  expect(compare(search({ ...stop, "redis-pause": 900 }), search(stop))).toMatchObject({
    status: "passed",
    warnings: ["Not compared: the head run did not measure the lock's tolerance for redis-pause."],
  });
});

test("a new lock defect fails a comparison, unless no lock can prevent it", () => {
  const head = exploreResult();
  expect(compare(search(stop), head)).toMatchObject({ verdict: "broke", status: "failed", warnings: [] });
  const defects = head.defects.filter(({ inherent }) => inherent);
  expect(compare(search(stop), { ...head, defects })).toMatchObject({ status: "passed", findings: [] });
});

test("in a comparison, a defect is not new just because the lock was renamed", () => {
  const base = exploreResult();
  const head = { ...base, lock: "new", findings: base.findings.map((finding) => ({ ...finding, arm: "new" })) };
  expect(compare(base, head)).toMatchObject({ status: "passed", findings: [] });
});

test("a comparison warns that a shorter search may have missed the other search's defect", () => {
  const short = search(stop);
  short.tried.schedules = 50;
  expect(compare(short, exploreResult()).warnings[0]).toContain(
    'The base version may also have the defect "exclusion: expired hold"',
  );
});

test("a comparison shows a tolerated fault duration as a lower bound if the lock never failed, and skips unmeasured ones", () => {
  const open = search({ "worker-stop": 2_000 });
  open.margins[0]!.breaksMs = null;
  expect(compare(open, search(stop)).correctness).toMatchObject([{ base: "2 s or more", head: "0.9 s", fails: true }]);
  expect(compare(search({}), search({ "worker-kill": 5_000 }))).toMatchObject({
    correctness: [],
    warnings: ["Not compared: the base run did not measure the lock's tolerance for worker-kill."],
  });
});

test.each([
  [72, [], 2],
  [73, [], 0],
  [72, exploreResult().defects.slice(0, 1), 1],
])(
  "a comparison warns that a search of %d schedules may have missed a defect only if it was too short to find it (case %#)",
  (schedules, defects, warnings) => {
    const short = { ...exploreResult(), defects };
    short.tried.schedules = schedules;
    expect(compare(short, exploreResult()).warnings).toHaveLength(warnings);
  },
);
