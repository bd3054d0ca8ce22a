import { expect, test } from "vitest";
import { assertionParser } from "../../../harness/lock/assertions/assertion.ts";
import { isWithinLimit } from "../../../harness/results/figures/assertion.ts";

const parseAssertion = assertionParser.parse;

test.each([
  ["acquire.p99<5ms", { limit: 5, unit: "ms" }],
  [" response.p99.9 <= 1.5 s ", { text: "response.p99.9<=1.5s", limit: 1_500 }],
  ["duplicates<0.5%", { limit: 0.005, unit: "share" }],
  ["rate>=20/s", { limit: 1_200, unit: "jobs/min" }],
  ["fullLoad>6000/min", { limit: 100, unit: "jobs/s" }],
  ["fairness>=0.8", { limit: 0.8, unit: "index" }],
  ["share>50%", { limit: 0.5, unit: "share" }],
  ["cycles>=6000/min", { limit: 100, unit: "/s" }],
  ["acquire.roundTrips<=1", { limit: 1, unit: "" }],
])("%s is read with its unit", (text, expected) => {
  expect(parseAssertion(text)).toMatchObject(expected);
});

test.each([
  ["aquire.p99<5ms", 'Did you mean "acquire.p99"?'],
  ["acquire<5ms", "Add a percentile"],
  ["acquire.p99<5", "has no unit"],
  ["acquire.p99<5MB", 'there is no unit "MB"'],
  ["acquire.p99>5ms", "Use < or <="],
  ["acquire.p99", "it has no operator"],
  ["fairness>=80", "is above 1"],
  ["rate<=5/s", "Use > or >="],
  ["rate>=1200", "not a rate with a unit"],
  ["duplicates<0", "no value is below 0"],
  ["duplicates<0.01", "For a share, add %"],
  ["acquire.roundTrips<=1ms", "1ms"],
  ["", "there is no figure"],
])("%j is refused with an example that is accepted", (text, message) => {
  expect(() => parseAssertion(text)).toThrow(message);
  try {
    parseAssertion(text);
  } catch (error) {
    expect(() => parseAssertion(/such as '(.*)', in quotes/.exec(error.message)[1])).not.toThrow();
  }
});

test("a value at the limit keeps only a limit with =", () => {
  const limits = ["lost<1", "lost<=1", "rate>1/min", "rate>=1/min"].map(parseAssertion);
  expect(limits.map((limit) => isWithinLimit(limit, 1))).toEqual([false, true, false, true]);
});
