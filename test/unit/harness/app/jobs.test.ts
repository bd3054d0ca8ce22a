import { expect, test } from "vitest";
import { countJobs } from "../../../../harness/app/jobs.ts";

const words = (text = "") => new Set(text.split(" ").filter(Boolean));
const tally = ({ added = "", unconfirmed = "", done = "", batches = 0 }) => ({
  added: words(added),
  unconfirmed: words(unconfirmed),
  done: words(done),
  batches,
});
const oneEach = tally({ added: "1 2", done: "1 2" });

test("a job that was added by its number is known in the path of its request", () => {
  expect(countJobs(tally({ added: "3 4 5", done: "/mail/3 /mail/5" }), oneEach)).toEqual({
    expected: 3,
    missing: 1,
    names: ["4"],
    surplus: 0,
  });
});

test("a request that failed is no lost job, and its effect is no surplus", () => {
  expect(countJobs(tally({ added: "3", unconfirmed: "4 5", done: "3 4" }), oneEach)).toMatchObject({
    missing: 0,
    surplus: 0,
  });
});

test("effects with numbers of their own are counted, not matched", () => {
  expect(countJobs(tally({ added: "3 4 5", done: "1 2 3" }), oneEach)).toMatchObject({ missing: 0, surplus: 0 });
  expect(countJobs(tally({ added: "3 4", done: "3,a 3,b 4,c" }), oneEach)).toMatchObject({ surplus: 1 });
});

test("a command adds as many jobs as in the calm round, each time that it runs", () => {
  const calm = tally({ done: "a b c", batches: 1 });
  expect(countJobs(tally({ done: "a c", batches: 1 }), calm)).toMatchObject({ missing: 1, names: ["b"] });
  expect(countJobs(tally({ done: "d e f g", batches: 2 }), calm)).toMatchObject({ expected: 6, missing: 2, names: [] });
});

test("nothing is expected of a client whose requests the run does not know, or if some jobs need no effect", () => {
  expect(countJobs(tally({ done: "d" }), tally({ done: "a b c" }))).toBeUndefined();
  expect(countJobs(tally({ added: "3 4", done: "3" }), tally({ added: "1 2", done: "1" }))).toBeUndefined();
});
