import { describe, expect, test } from "vitest";
import { learnJobNames } from "../../harness/jobs/infer/job-names.ts";
import { readJobs } from "../../harness/jobs/record/ledger.ts";
import { parseEvents } from "../../harness/service/record/events.ts";
import { plan } from "../fixtures/results/app-result.ts";
import { roundOf } from "./story.ts";

const eventsOf = (story: string) => parseEvents(roundOf(2, story).events);

/**
 * Formats each ledger row as its name, `?` if it was not accepted, `!` if it is surplus, and the times of its effects.
 */
const show = ({ units }) =>
  units.map(({ name = "-", accepted, isSurplus, effects }) =>
    [`${name}${accepted === false ? "?" : ""}${isSurplus ? "!" : ""}`, ...effects.map(({ atNs }) => atNs / 1e6)].join(
      " ",
    ),
  );
const rows = (story: string, batch?: string, stated = {}) =>
  show(
    readJobs({ ...plan, ...stated }, eventsOf(story), {
      names: batch === undefined ? batch : { batch: new Set(batch.split(" ")), areOffered: true, form: undefined },
    }),
  );
const readAfter = (baseline: string, story: string, stated = {}) =>
  readJobs({ ...plan, ...stated }, eventsOf(story), { names: learnJobNames(plan, eventsOf(baseline)) });
const batchAt = (ms: number, detail = "{}") => `
  ${ms} 0 starts
  ${ms + 1} 0 mark load-end ${detail}`;

test("an HTTP side effect is matched to its job by the job's number in the request path", () => {
  expect(
    rows(`
      1 0 adds 3
      1 0 adds 4
      1 0 offers 5
      2 1 does /mail/3
      3 1 does /mail/5
      4 2 does /mail/3`),
  ).toEqual(["/mail/3 2 4", "4", "/mail/5? 3"]);
});

test("a side effect that names no known job is matched to the latest job that was accepted before it", () => {
  expect(
    rows(`
      1 0 adds 3
      2 0 adds 4
      3 0 offers 5
      4 1 does a
      5 0 adds 6
      6 1 does b
      7 1 does a`),
  ).toEqual(["-", "a 4 7", "-?", "b 6"]);
});

test("if one job has two side effects with different names, the second is marked as an extra side effect", () => {
  expect(
    rows(`
      1 0 adds 3
      2 1 does 3,a
      3 1 does 3,b`),
  ).toEqual(["3,a 2", "3,b! 3"]);
  expect(
    rows(`
      1 0 adds 3
      2 1 does a
      3 1 does b`),
  ).toEqual(["a 2", "b! 3"]);
});

test("each run of the producer command is expected to enqueue as many jobs as it did in the fault-free run", () => {
  expect(
    rows(
      `
        ${batchAt(1)}
        3 1 does x
        ${batchAt(5)}
        7 1 does y
        8 1 does z`,
      "a b",
    ),
  ).toEqual(["-", "x 3", "z 8", "y 7"]);
  expect(rows(batchAt(1, '{"isBatch":false}'), "a b")).toEqual(["-?", "-?"]);
});

test("a job name that recurs in a second batch is not a duplicate, and does not hide a lost job in the first batch", () => {
  const story = `
    ${batchAt(1)}
    3 1 does a
    ${batchAt(5)}
    7 1 does a
    8 1 does b
    9 1 does a`;
  expect(rows(story, "a b")).toEqual(["a 3", "b", "a 7 9", "b 8"]);
});

test("if a program creates its own jobs, they are inferred from their side effects alone", () => {
  expect(
    rows(
      `
        1 1 does a
        2 1 does b
        3 2 does a`,
      undefined,
      { work: { from: "program" } },
    ),
  ).toEqual(["a 1 3", "b 2"]);
});

test("a user-supplied request counts as rejected after a 503 or no response, but not after a 404", () => {
  expect(
    rows(`
      5 1 answers 404 1
      6 1 answers 503 1
      7 1 answers 0 1`),
  ).toEqual(["GET /", "GET /?", "GET /?"]);
});

describe("matching side effects to jobs by name or by count, as learnt from the fault-free run", () => {
  const named = `
    1 0 adds 1
    1 0 adds 2
    2 1 does 1
    2 1 does 2`;
  const counted = `
    1 0 adds 1
    1 0 adds 2
    2 1 does order-1
    2 1 does order-2`;
  const offers = `
    1 0 adds 3
    1 0 adds 4`;

  test.each(["undefined", "0", "999"])(
    "does not credit a side effect with the unknown name %s to a job that has none",
    (name) => {
      const ledger = readAfter(
        named,
        `
          ${offers}
          2 1 does 3
          3 1 does ${name}`,
      );
      expect(show(ledger)).toEqual(["3 2", "4", `${name}! 3`]);
      expect(ledger.guess).toMatchObject({ name: "job-names", isAssumed: true });
    },
  );

  test("falls back to counting if only some names match, and records that as an assumption", () => {
    const shifted = `
      1 0 adds 1
      1 0 adds 2
      2 1 does 2
      2 1 does 3`;
    const story = `
      ${offers}
      2 1 does 4
      3 1 does 5`;
    expect(readAfter(shifted, story).guess).toMatchObject({
      isAssumed: false,
      evidence: expect.stringContaining('"5" does not match any job'),
    });
    expect(
      readAfter(
        counted,
        `
          ${offers}
          2 1 does order-3
          3 1 does order-4`,
      ).guess,
    ).toBeUndefined();
  });

  test("does not credit a side effect such as order-undefined, which lacks a job number, to any job, even when matching by count", () => {
    const story = `
      ${offers}
      2 1 does order-3
      3 1 does order-undefined`;
    expect(show(readAfter(counted, story))).toEqual(["-", "order-3 2", "order-undefined! 3"]);
  });

  test("does not credit a side effect with an unknown name to any job if every batch of jobs uses the same names", () => {
    expect(
      rows(
        `
          ${batchAt(1)}
          3 1 does a
          4 1 does b
          5 1 does null`,
        "a b c",
      ),
    ).toEqual(["a 3", "b 4", "c", "null! 5"]);
  });

  test("falls back to counting if the program's own ids matched only by chance, unless the user overrides that", () => {
    const story = `
      ${offers}
      2 1 does 1
      3 1 does 2`;
    expect(show(readAfter(named, story))).toEqual(["2 3", "1 2"]);
    expect(readAfter(named, story).guess).toMatchObject({ name: "job-names", isAssumed: false });
    expect(show(readAfter(named, story, { assume: { "job-names": true } }))).toEqual(["3", "4", "1! 2", "2! 3"]);
  });

  test("recognises a job by the templated value in its payload, such as order-3", () => {
    const work = { from: "bullmq", data: '{"id":"order-{id}"}' };
    expect(
      rows(
        `
          ${offers}
          2 1 does order-3`,
        undefined,
        { work },
      ),
    ).toEqual(["order-3 2", "4"]);
  });

  test("recognises a job by its UUID", () => {
    const events = eventsOf(`
      ${offers}
      2 1 does /pay/a-4`).map((event) =>
      event.op === "arrive" ? { ...event, detail: { uuid: `a-${event.job}` } } : event,
    );
    expect(show(readJobs(plan, events))).toEqual(["3", "/pay/a-4 2"]);
  });
});

test("a job from the fault-free phase that the same workers run again later counts as a duplicate", () => {
  const baseline = eventsOf(`
    1 0 adds 1
    2 1 does 1`);
  const options = { names: learnJobNames(plan, baseline), earlier: readJobs(plan, baseline).units };
  expect(
    show(
      readJobs(
        plan,
        eventsOf(`
          5 0 adds 2
          6 1 does 1`),
        options,
      ),
    ),
  ).toEqual(["2", "1 2 6"]);
});

test("a load script that exits with an error counts as a rejected job", () => {
  expect(
    rows(`
      5 1 answers 200 1
      ${batchAt(6, '{"isBatch":false,"hasFailed":true}')}`),
  ).toEqual(["GET /", "--start?"]);
});

test("matching side effects to the producer command's first batch of jobs adds no assumption to the report", () => {
  expect(
    readJobs(
      plan,
      eventsOf(`
        ${batchAt(1)}
        3 1 does 1
        4 1 does 2`),
    ).guess,
  ).toBeUndefined();
});

const ignored = (ms, job) => `${ms} 1 is shared-key {"job":"${job}","firstJob":"x","key":"k","text":"t"}`;

test.each([
  [
    `
      1 0 adds 3
      2 0 adds 4
      3 1 does /m/4
      ${ignored(4, "/m/3")}`,
    ["/m/3", "/m/4 3"],
  ],
  [
    `
      1 0 adds 3
      2 1 does /m/3
      3 0 adds 4
      ${ignored(3, "/m/4")}`,
    ["/m/3 2", "4"],
  ],
  [
    `
      1 0 adds 3
      2 0 adds 4
      3 1 does a
      ${ignored(4, "b")}
      ${ignored(5, "b")}`,
    ["b", "a 3"],
  ],
  [
    `
      1 0 adds 3
      2 0 adds 4
      3 1 does a
      ${ignored(4, "a")}`,
    ["-", "a 3"],
  ],
  [
    `
      1 1 does a
      ${ignored(2, "b")}
      ${ignored(3, "b")}`,
    ["a 1", "b"],
  ],
])(
  "a job's request that was ignored for reusing another job's Idempotency-Key gives the job its name, but is not its side effect: %s",
  (story, expected) => {
    expect(rows(story)).toEqual(expected);
  },
);

test("a job whose request was ignored for a reused Idempotency-Key still needs a side effect, even if Holdfast did not submit it", () => {
  const { units } = readJobs(
    plan,
    eventsOf(`
      1 1 does a
      ${ignored(2, "b")}`),
  );
  expect(units.map(({ owesEffect }) => owesEffect)).toEqual([false, true]);
});
