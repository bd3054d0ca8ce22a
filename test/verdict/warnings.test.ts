import { globSync, readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { lockCheckers } from "../../harness/lock/checks/registry.ts";
import { LOCK_FINDING_WARNINGS, WARNING_KINDS } from "../../harness/verdict/warnings.ts";

const LIST = "harness/verdict/warnings.ts";
const sources = globSync("{harness,reports}/**/*.ts")
  .filter((path) => path !== LIST)
  .map((path) => ({ path, text: readFileSync(path, "utf8") }));
const listFilesWith = (pattern: RegExp) => sources.filter(({ text }) => pattern.test(text)).map(({ path }) => path);

test("the source makes exactly the kinds of warning that the list gives a reason for", () => {
  const made = sources.flatMap(({ text }) => [...text.matchAll(/\bwarning\(\s*"([^"]+)"/g)].map(([, kind]) => kind));
  expect(new Set(made)).toEqual(new Set(Object.keys(WARNING_KINDS)));
});

test("a result with a verdict takes only listed warnings, so that `npm run types` refuses any other text", () => {
  const unchecked = listFilesWith(/\bwarnings: z\.array\(z\.string\(\)\)/).filter((path) => path.includes("/results/"));
  // A benchmark of Holdfast has no verdict, and a comparison only reads results that have their own.
  expect(unchecked.filter((path) => !/(bench|compare)-schema/.test(path))).toEqual([]);
  expect(listFilesWith(/\bas (unknown as )?(readonly )?Warning\b|warningSchema\.parse/)).toEqual([]);
});

test("each kind of lock finding that is a warning by default is on the list, and the list names only known kinds", () => {
  const classes = lockCheckers.flatMap((checker) => Object.entries(checker.classes));
  const listed = Object.keys(LOCK_FINDING_WARNINGS);
  expect(classes.filter(([tag, { suspicion }]) => suspicion && !listed.includes(tag))).toEqual([]);
  expect(listed.filter((tag) => !classes.some(([known]) => known === tag))).toEqual([]);
});

test("each reason is a sentence", () => {
  const reasons = Object.values({ ...WARNING_KINDS, ...LOCK_FINDING_WARNINGS });
  expect(reasons.filter((reason) => !/^[A-Z].{15,}\.$/.test(reason))).toEqual([]);
});
