import { describe, expect, test } from "vitest";
import { learnJobNames } from "../../../../harness/app/infer/job-names.ts";
import { readJobs } from "../../../../harness/app/record/ledger.ts";
import { parseEvents } from "../../../../harness/program/record/events.ts";
import { plan } from "../../../fixtures/results/app-result.ts";
import { roundOf } from "./story.ts";

const eventsOf = (story: string) => parseEvents(roundOf(2, story).events);

/** Each row as its name, `?` if it was not accepted, `!` if it is a surplus, and the times of its effects. */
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
const batchAt = (ms: number, detail = "{}") => `${ms} 0 starts;; ${ms + 1} 0 mark load-end ${detail}`;

test("a job that was added by its number is known in the path of its request", () => {
  expect(
    rows("1 0 adds 3;; 1 0 adds 4;; 1 0 offers 5;; 2 1 does /mail/3;; 3 1 does /mail/5;; 4 2 does /mail/3"),
  ).toEqual(["/mail/3 2 4", "4", "/mail/5? 3"]);
});

test("effects with names of their own fill the latest accepted work that was offered before them", () => {
  expect(rows("1 0 adds 3;; 2 0 adds 4;; 3 0 offers 5;; 4 1 does a;; 5 0 adds 6;; 6 1 does b;; 7 1 does a")).toEqual([
    "-",
    "a 4 7",
    "-?",
    "b 6",
  ]);
});

test("a second name for one job is a surplus", () => {
  expect(rows("1 0 adds 3;; 2 1 does 3,a;; 3 1 does 3,b")).toEqual(["3,a 2", "3,b! 3"]);
  expect(rows("1 0 adds 3;; 2 1 does a;; 3 1 does b")).toEqual(["a 2", "b! 3"]);
});

test("a command adds as many jobs as without faults, each time that it runs", () => {
  expect(rows(`${batchAt(1)};; 3 1 does x;; ${batchAt(5)};; 7 1 does y;; 8 1 does z`, "a b")).toEqual([
    "-",
    "x 3",
    "z 8",
    "y 7",
  ]);
  expect(rows(batchAt(1, '{"isBatch":false}'), "a b")).toEqual(["-?", "-?"]);
});

test("a name that a second batch has again is no repeat, and does not make up for a loss in the first", () => {
  const story = `${batchAt(1)};; 3 1 does a;; ${batchAt(5)};; 7 1 does a;; 8 1 does b;; 9 1 does a`;
  expect(rows(story, "a b")).toEqual(["a 3", "b", "a 7 9", "b 8"]);
});

test("a program that finds its own work has only the effects", () => {
  expect(rows("1 1 does a;; 2 1 does b;; 3 2 does a", undefined, { work: { from: "program" } })).toEqual([
    "a 1 3",
    "b 2",
  ]);
});

test("the user's own requests are refused only by an error of the service", () => {
  expect(rows("5 1 answers 404 1;; 6 1 answers 503 1;; 7 1 answers 0 1")).toEqual(["GET /", "GET /?", "GET /?"]);
});

describe("the baseline decides between names and counting", () => {
  const named = "1 0 adds 1;; 1 0 adds 2;; 2 1 does 1;; 2 1 does 2";
  const counted = "1 0 adds 1;; 1 0 adds 2;; 2 1 does order-1;; 2 1 does order-2";
  const offers = "1 0 adds 3;; 1 0 adds 4";

  test.each(["undefined", "0", "999"])("the unknown name %s does not stand in for a lost job", (name) => {
    const ledger = readAfter(named, `${offers};; 2 1 does 3;; 3 1 does ${name}`);
    expect(show(ledger)).toEqual(["3 2", "4", `${name}! 3`]);
    expect(ledger.guess).toMatchObject({ name: "job-names", isAssumed: true });
  });

  test("names that only partly fit are counted, and that is a guess", () => {
    const shifted = "1 0 adds 1;; 1 0 adds 2;; 2 1 does 2;; 2 1 does 3";
    const story = `${offers};; 2 1 does 4;; 3 1 does 5`;
    expect(readAfter(shifted, story).guess).toMatchObject({
      isAssumed: false,
      evidence: expect.stringContaining('"5" does not match any job'),
    });
    expect(readAfter(counted, `${offers};; 2 1 does order-3;; 3 1 does order-4`).guess).toBeUndefined();
  });

  test("nor does a name without a number, where effects are counted", () => {
    const story = `${offers};; 2 1 does order-3;; 3 1 does order-undefined`;
    expect(show(readAfter(counted, story))).toEqual(["-", "order-3 2", "order-undefined! 3"]);
  });

  test("nor in a batch that repeats its names", () => {
    expect(rows(`${batchAt(1)};; 3 1 does a;; 4 1 does b;; 5 1 does null`, "a b c")).toEqual([
      "a 3",
      "b 4",
      "c",
      "null! 5",
    ]);
  });

  test("ids of the program that fitted by chance are counted, and that is a guess which the user can override", () => {
    const story = `${offers};; 2 1 does 1;; 3 1 does 2`;
    expect(show(readAfter(named, story))).toEqual(["2 3", "1 2"]);
    expect(readAfter(named, story).guess).toMatchObject({ name: "job-names", isAssumed: false });
    expect(show(readAfter(named, story, { assume: { "job-names": true } }))).toEqual(["3", "4", "1! 2", "2! 3"]);
  });

  test("an effect may have the word in which the run sent the number of its job", () => {
    const work = { from: "bullmq", data: '{"id":"order-{id}"}' };
    expect(rows(`${offers};; 2 1 does order-3`, undefined, { work })).toEqual(["order-3 2", "4"]);
  });

  test("an effect may have the UUID of its job", () => {
    const events = eventsOf(`${offers};; 2 1 does /pay/a-4`).map((event) =>
      event.op === "arrive" ? { ...event, detail: { uuid: `a-${event.job}` } } : event,
    );
    expect(show(readJobs(plan, events))).toEqual(["3", "/pay/a-4 2"]);
  });
});

test("a job of the baseline that the same processes do again is a repeat", () => {
  const baseline = eventsOf("1 0 adds 1;; 2 1 does 1");
  const options = { names: learnJobNames(plan, baseline), earlier: readJobs(plan, baseline).units };
  expect(show(readJobs(plan, eventsOf("5 0 adds 2;; 6 1 does 1"), options))).toEqual(["2", "1 2 6"]);
});

test("a load script that ends with an error is refused work", () => {
  expect(rows(`5 1 answers 200 1;; ${batchAt(6, '{"isBatch":false,"hasFailed":true}')}`)).toEqual([
    "GET /",
    "--start?",
  ]);
});

test("the names of the first batch are no guess", () => {
  expect(readJobs(plan, eventsOf(`${batchAt(1)};; 3 1 does 1;; 4 1 does 2`)).guess).toBeUndefined();
});

const ignored = (ms, job) => `${ms} 1 is shared-key {"job":"${job}","firstJob":"x","key":"k","text":"t"}`;

test.each([
  [`1 0 adds 3;; 2 0 adds 4;; 3 1 does /m/4;; ${ignored(4, "/m/3")}`, ["/m/3", "/m/4 3"]],
  [`1 0 adds 3;; 2 1 does /m/3;; 3 0 adds 4;; ${ignored(3, "/m/4")}`, ["/m/3 2", "4"]],
  [`1 0 adds 3;; 2 0 adds 4;; 3 1 does a;; ${ignored(4, "b")};; ${ignored(5, "b")}`, ["b", "a 3"]],
  [`1 0 adds 3;; 2 0 adds 4;; 3 1 does a;; ${ignored(4, "a")}`, ["-", "a 3"]],
  [`1 1 does a;; ${ignored(2, "b")};; ${ignored(3, "b")}`, ["a 1", "b"]],
])("a request that its receiver ignored names work without an effect: %s", (story, expected) => {
  expect(rows(story)).toEqual(expected);
});

test("work whose request was ignored owes an effect, also if nobody offered it", () => {
  const { units } = readJobs(plan, eventsOf(`1 1 does a;; ${ignored(2, "b")}`));
  expect(units.map(({ owesEffect }) => owesEffect)).toEqual([false, true]);
});
