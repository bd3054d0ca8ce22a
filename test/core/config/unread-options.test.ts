import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { watchOptions } from "../../../harness/core/config/unread-options.ts";
import { folderForTest } from "../../support/run-harness.ts";

function describeUnread(source: string, use: (options: Record<string, unknown>) => unknown) {
  const path = join(folderForTest(), "lock.js");
  writeFileSync(path, source);
  const watched = watchOptions({ retrys: 3 }, path);
  use(watched.options);
  return watched.describeUnread();
}

test("names an option that the module never reads, and the one that it does read", () => {
  expect(describeUnread("options.retries", ({ retries }) => retries)).toBe(
    'never reads the option "retrys". Did you mean "retries"?',
  );
  expect(describeUnread("export default {}", () => {})).toBe('never reads the option "retrys". Remove it.');
});

test.each<[string, string, (options: Record<string, unknown>) => unknown]>([
  ["reads it", "", ({ retrys }) => retrys],
  ["copies all options", "", (options) => ({ ...options })],
  ["names it in code that runs later", "acquire: () => given.retrys", ({ other }) => other],
  ["keeps the whole object for later", "acquire: () => library.lock(options)", () => {}],
])("accepts an option if the module %s", (_, source, use) => {
  expect(describeUnread(source, use)).toBeUndefined();
});
